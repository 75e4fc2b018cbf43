// Creates the elements of a run's picture. Texts of the student's code stay text.

/** @type {(tag: string, className: string, ...children: (Node | string)[]) => HTMLElement} */
export function html(tag, className, ...children) {
  const element = Object.assign(document.createElement(tag), { className });
  element.append(...children);
  return element;
}

/** @type {(tag: string, attributes?: Record<string, string | number>, ...children: Node[]) => SVGElement} */
export function svg(tag, attributes = {}, ...children) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, String(value));
  element.append(...children);
  return element;
}

/** @type {(element: HTMLElement, sizes: Record<string, number>) => HTMLElement} */
export function put(element, sizes) {
  for (const [name, size] of Object.entries(sizes)) element.style.setProperty(name, `${size}px`);
  return element;
}
