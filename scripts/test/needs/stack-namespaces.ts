/**
 * Namespaces (network, mounts, processes) for each file of `test/stack/`. There, services can have the host names, ports
 * and folders from the files in `deploy/`, and no process outlives the file.
 */
import { mkdtempSync, readlinkSync, rmdirSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { isRoot } from "#test/support/capability.ts";
import { repositoryDir } from "../repository.ts";
import type { Provision } from "./need.ts";

/**
 * A separate root directory with all of the machine's content, so that the stack's folders can be created anywhere. The
 * shell stays process 1 and reaps orphans, which Node.js would leave as zombies.
 */
const INIT = `
set -e
mount -t tmpfs -o mode=755 stack "$0"
for entry in /*; do
  if [ -L "$entry" ]; then cp -P "$entry" "$0$entry"
  elif [ -d "$entry" ]; then mkdir "$0$entry" && mount --rbind "$entry" "$0$entry"
  fi
done
cd "$0"
set +e
chroot "$0" "$@"
exit $?
`;

export function provideStackNamespaces(cleanup: AsyncDisposableStack): Provision {
  const root = mkdtempSync(join(tmpdir(), "blixard-root-"));
  cleanup.defer(() => rmdirSync(root));
  const namespaces = ["--net", "--mount", "--pid", "--fork", "--mount-proc", "--kill-child"];
  const unshare = ["unshare", ...(isRoot ? [] : ["--map-root-user"]), ...namespaces, "--"];
  const arrange = [process.execPath, join(import.meta.dirname, "arrange-stack.ts"), repositoryDir];
  return {
    prefix: [...unshare, "sh", "-c", INIT, root, ...arrange],
    environment: { BLIXARD_STACK_MACHINE_NETWORK: readlinkSync("/proc/self/ns/net") },
  };
}
