/**
 * A QEMU that pretends to have KVM: it refuses the accelerator until `allow` is called, and then emulates instead. It
 * complains about the model Nehalem. `test/kvm/` has the real one.
 */
import { chmod, mkdir, mkdtemp, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { findTool } from "#process/find-tool.ts";
import { testTools } from "./qemu-scene.ts";

export interface PretendedKvm extends AsyncDisposable {
  readonly qemuPath: string;
  allow(): Promise<void>;
}

export async function pretendKvm(): Promise<PretendedKvm> {
  const directory = await mkdtemp(join(tmpdir(), "blixard-kvm-"));
  // A program in the jail sees the folder `lib` of its installation.
  const [programs, libraries] = [join(directory, "bin"), join(directory, "lib")];
  const [qemuPath, device] = [join(programs, "qemu"), join(libraries, "kvm")];
  await Promise.all([mkdir(programs), mkdir(libraries)]);
  // It also sees the target of `lib64`. The real QEMU may be installed outside /usr.
  const realPath = findTool("qemu-system-x86_64", testTools);
  await symlink(dirname(dirname(realPath)), join(directory, "lib64"));
  const script = `#!/bin/sh
for word; do
  shift
  if [ "$word" = kvm ]; then
    [ -e ${device} ] || { echo "qemu: -accel kvm: failed to initialize kvm: Operation not permitted" >&2; exit 1; }
    word=tcg
  fi
  case "$word" in host | host,*) word="max\${word#host}" ;; esac
  set -- "$@" "$word"
done
case "$*" in *Nehalem*) echo "qemu: warning: host doesn't support requested feature: CPUID.01H:EDX.vme" >&2 ;; esac
exec ${realPath} "$@"
`;
  await writeFile(qemuPath, script);
  // Guests have users of their own.
  await Promise.all([chmod(qemuPath, 0o755), chmod(libraries, 0o755)]);
  return {
    qemuPath,
    allow: () => writeFile(device, ""),
    [Symbol.asyncDispose]: () => rm(directory, { recursive: true }),
  };
}
