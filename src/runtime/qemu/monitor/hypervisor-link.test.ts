import assert from "node:assert/strict";
import { Socket } from "node:net";
import { test } from "node:test";
import { BlixardError } from "#base/errors.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { createHypervisorLink } from "./hypervisor-link.ts";

test("a channel does not stay open if the other one cannot be opened", async () => {
  const monitor = new Socket();
  const link = createHypervisorLink({
    instanceId: "guest-1",
    session: "test",
    onEvent: () => undefined,
    onAgentChannel: () => assert.fail("there is no such channel"),
  });
  const guardian = {
    async openChannel(_instanceId: string, name: string) {
      if (name === "qmp") return monitor;
      throw new BlixardError("GUEST_CHANNEL_UNAVAILABLE", "too many open files");
    },
  };
  await assert.rejects(link.connect(guardian), { code: "GUEST_CHANNEL_UNAVAILABLE" });
  await waitFor("the monitor's channel to close", () => monitor.closed);
  await assert.rejects(link.execute("query-status"), { code: "HYPERVISOR_UNRESPONSIVE" });
});
