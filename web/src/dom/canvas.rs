//! Draws shapes on the canvas over the ring.

use coracle_ring::plane::Point;
use wasm_bindgen::JsCast;
use web_sys::{CanvasRenderingContext2d, HtmlCanvasElement, Path2d};

pub(crate) struct Canvas {
    element: HtmlCanvasElement,
    context: CanvasRenderingContext2d,
    scale: f64,
    size: (f64, f64),
}

/// An outline that can be drawn several times.
pub(crate) struct Shape(Path2d);

impl Shape {
    /// Creates a shape from the data of an SVG path.
    pub(crate) fn new(path: &str) -> Option<Shape> {
        Path2d::new_with_path_string(path).ok().map(Shape)
    }
}

/// The colours of a shape.
pub(crate) struct ShapeStyle<'a> {
    pub(crate) color: &'a str,
    /// The background colour inside a shape that is not filled.
    pub(crate) background: &'a str,
    pub(crate) is_filled: bool,
    pub(crate) alpha: f64,
}

impl Canvas {
    /// The canvas with this id, if the page shows it.
    pub(crate) fn find(id: &str) -> Option<Canvas> {
        let element: HtmlCanvasElement = super::element(id)?.dyn_into().ok()?;
        let context = element.get_context("2d").ok()??.dyn_into().ok()?;
        Some(Canvas { element, context, scale: 1.0, size: (0.0, 0.0) })
    }

    /// Whether the canvas is still attached to the document.
    pub(crate) fn is_attached(&self) -> bool {
        self.element.is_connected()
    }

    /// Sets the size, in units of `zoom` CSS pixels. Returns whether it has changed.
    pub(crate) fn resize(&mut self, size: (f64, f64), zoom: f64) -> bool {
        let scale = super::window().device_pixel_ratio().clamp(1.0, 2.0) * zoom;
        let has_changed = size != self.size || scale != self.scale;
        if has_changed {
            self.element.set_width((size.0 * scale) as u32);
            self.element.set_height((size.1 * scale) as u32);
            (self.size, self.scale) = (size, scale);
        }
        has_changed
    }

    pub(crate) fn clear(&self) {
        self.set_transform(Point::default(), 1.0);
        self.context.clear_rect(0.0, 0.0, self.size.0, self.size.1);
    }

    fn set_transform(&self, at: Point, size: f64) {
        let Canvas { context, scale, .. } = self;
        // Fails only for numbers that are not finite.
        let factor = scale * size;
        let _ = context.set_transform(factor, 0.0, 0.0, factor, at.x * scale, at.y * scale);
    }

    /// Draws the trail behind a moving message.
    pub(crate) fn draw_trail(&self, from: Point, to: Point, color: &str) {
        let context = &self.context;
        self.set_transform(Point::default(), 1.0);
        context.set_stroke_style_str(color);
        context.set_line_width(1.25);
        context.begin_path();
        context.move_to(from.x, from.y);
        context.line_to(to.x, to.y);
        context.stroke();
    }

    /// Draws a shape with radius 1, enlarged by `size`.
    pub(crate) fn draw(&self, shape: &Shape, at: Point, size: f64, style: &ShapeStyle) {
        let context = &self.context;
        self.set_transform(at, size);
        context.set_global_alpha(style.alpha);
        context.set_fill_style_str(if style.is_filled { style.color } else { style.background });
        context.fill_with_path_2d(&shape.0);
        context.set_stroke_style_str(style.color);
        context.set_line_width(1.6 / size);
        context.stroke_with_path(&shape.0);
        context.set_global_alpha(1.0);
    }
}
