// A Worker imports a WebAssembly module compiled.
declare module "*.wasm" {
  const module: WebAssembly.Module;
  export default module;
}
