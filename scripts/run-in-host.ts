/**
 * `run-in-host.ts 1|2|hardened SCRIPT` runs a shell script in a host of `test/kvm/` that was kept with `BLIXARD_TEST_KEEP_HOSTS=1`.
 * `run-in-host.ts discard` ends these hosts.
 */
import { join } from "node:path";
import { HostAgent } from "#test/kvm/support/host-agent.ts";
import { discardHosts, hostDirectory } from "#test/kvm/support/host-machine.ts";
import { hardenedHostDirectory, hostsDirectory } from "#test/kvm/support/run-settings.ts";

const [host, script = ""] = process.argv.slice(2);

if (host === "discard") {
  for (const directory of [hostsDirectory, hardenedHostDirectory]) await discardHosts(directory);
} else {
  const directory = host === "hardened" ? hardenedHostDirectory : hostsDirectory;
  using agent = await HostAgent.connect(join(hostDirectory(directory, host === "2" ? 2 : 1), "agent.sock"));
  const { exitCode, stdout, stderr } = await agent.run(script);
  process.stdout.write(stdout);
  process.stderr.write(stderr);
  process.exitCode = exitCode;
}
