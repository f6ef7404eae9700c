import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { isConnected } from "./port-watch.ts";

describe("a port of a guest", () => {
  it("is recognized from the state of QEMU's connections to the guest", () => {
    const network = (state: string): string =>
      [
        "Hub -1 (net0):",
        "  Protocol[State]    FD  Source Address  Port   Dest. Address  Port RecvQ SendQ",
        `  TCP[${state}]       31       127.0.0.1 41865       10.0.2.15    80     0     0`,
        "  TCP[HOST_FORWARD]  12       127.0.0.1 41865       10.0.2.15    80     0     0",
        "  TCP[ESTABLISHED]   33       127.0.0.1  2222       10.0.2.15    22     0     0",
        "  TCP[ESTABLISHED]   34       10.0.2.15 40000     203.0.113.2    80     0     0",
      ].join("\r\n");
    assert.equal(isConnected(network("SYN_SENT"), 80), false);
    assert.equal(isConnected(network("ESTABLISHED"), 80), true);
    assert.equal(isConnected(network("CLOSE_WAIT"), 80), true);
  });
});
