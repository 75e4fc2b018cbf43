# Runs the bundled worker.js. It may reach only 127.0.0.1, where the stores of the tests are.
using Workerd = import "/workerd/workerd.capnp";

const config :Workerd.Config = (
  services = [
    (name = "suite", worker = (
      modules = [(name = "worker.js", esModule = embed "worker.js")],
      compatibilityDate = "2026-06-01",
      durableObjectNamespaces = [(className = "Relay", uniqueKey = "relay")],
      durableObjectStorage = (inMemory = void),
      bindings = [(name = "RELAY", durableObjectNamespace = "Relay")],
    )),
    (name = "internet", network = (allow = ["127.0.0.1/32"])),
  ],
  sockets = [(name = "http", http = (), service = "suite")],
);
