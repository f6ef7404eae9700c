/**
 * A machine as it is after its installation: a minimal Debian 12 with git, npm and Node.js, closed devices, and an empty
 * cache. It has its own mounts and processes. Of this machine it gets only the way to the package registries.
 */
import { execFile, spawn } from "node:child_process";
import { addAbortListener, once } from "node:events";
import { mkdtempDisposable } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { buildInCache } from "#test/support/debian-tree.ts";

const run = promisify(execFile);

const repositoryDir = join(import.meta.dirname, "../..");
const BUILD = "mmdebstrap --quiet --variant=apt --include=git,npm,nodejs bookworm root";
const HOME = "/root";
const CERTIFICATES = "/etc/ssl/certs/ca-certificates.crt";
const PROXY_VARIABLE = /^(?:https?|no)_proxy$/i;

const PREPARE = `set -eu
tree=$1 root=$2 repository=$3
cp --archive "$tree" "$root"
git clone --quiet --no-hardlinks "$repository" "$root${HOME}/blixard"
for file in /etc/resolv.conf /etc/hosts ${CERTIFICATES}; do cp --remove-destination "$file" "$root$file"; done
apt-config dump --no-empty Acquire::http Acquire::https >"$root/etc/apt/apt.conf.d/90host"
echo "registry=$(npm config get registry)" >"$root${HOME}/.npmrc"`;

const BOOT = `set -eu
root=$1 command=$2
mount --bind "$root" "$root"
cd "$root"
mount -t proc proc proc
mount --rbind /sys sys
mount -t tmpfs -o mode=755 run run
mount -t tmpfs -o mode=755 dev dev
mkdir dev/net dev/pts dev/shm
for device in null zero full random urandom tty kmsg kvm net/tun vhost-net; do
  [ ! -e "/dev/$device" ] || cp --archive "/dev/$device" "dev/$device"
done
# Without udev, only root may open these.
for device in kvm net/tun vhost-net; do
  [ ! -e "dev/$device" ] || { chown 0:0 "dev/$device"; chmod 600 "dev/$device"; }
done
mount -t tmpfs shm dev/shm
mount -t devpts -o newinstance,ptmxmode=0666 devpts dev/pts
ln -s pts/ptmx dev/ptmx
ln -s /proc/self/fd dev/fd
ln -s fd/0 dev/stdin
ln -s fd/1 dev/stdout
ln -s fd/2 dev/stderr
pivot_root . mnt
# The new machine has no umount, so it borrows the program and its libraries.
libraries=/mnt/usr/lib/x86_64-linux-gnu
$libraries/ld-linux-x86-64.so.2 --library-path $libraries /mnt/usr/bin/umount --lazy /mnt
hash -r
cd ${HOME}/blixard
# Process 1 must stay, because it reaps the orphans.
bash -c "$command" &
wait $!`;

/**
 * Runs a shell command as root in the clone on a new machine, and removes the machine.
 * @returns its stdout and stderr
 * @throws with the end of the output if the command fails or the signal is aborted
 */
export async function runOnFreshMachine(command: string, signal: AbortSignal): Promise<string> {
  const tree = join(await buildInCache("fresh", BUILD, []), "root");
  await using directory = await mkdtempDisposable(join(tmpdir(), "blixard-fresh-"));
  const root = join(directory.path, "root");
  await run("sh", ["-c", PREPARE, "sh", tree, root, repositoryDir], { signal });
  const namespaces = ["unshare", "--mount", "--pid", "--fork", "--kill-child"];
  const machine = spawn("setpriv", ["--pdeathsig=KILL", ...namespaces, "bash", "-c", BOOT, "init", root, command], {
    env: {
      ...Object.fromEntries(Object.entries(process.env).filter(([name]) => PROXY_VARIABLE.test(name))),
      PATH: "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
      HOME,
      NODE_EXTRA_CA_CERTS: CERTIFICATES,
    },
    stdio: ["ignore", "pipe", "pipe"],
  });
  let output = "";
  for (const stream of [machine.stdout, machine.stderr]) {
    stream.setEncoding("utf8").on("data", (text: string) => {
      output += text;
      // The commands take long, so a person can watch them.
      process.stderr.write(text);
    });
  }
  using _ = addAbortListener(signal, () => machine.kill("SIGKILL"));
  await once(machine, "close");
  if (machine.exitCode === 0) return output;
  throw new Error(`\`${command}\` ended with ${machine.exitCode ?? machine.signalCode}:\n${output.slice(-10_000)}`);
}
