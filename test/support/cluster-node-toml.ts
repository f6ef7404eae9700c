/**
 * Configuration of a node that others can reach at `address` (`host:port`). VMs can be placed on it by the
 * label `machine`, which is its ID.
 */
export function clusterNodeToml(id: string, address: string, driver: "simulated" | "qemu" = "simulated"): string {
  return `
[node]
id = "${id}"
bind = "${address}"
labels = { machine = "${id}" }
[runtime]
driver = "${driver}"
[observability.metrics.http_server]
bind = "127.0.0.1:0"
`;
}
