/** What a job needs beyond `npm run setup`. `provide.ts` installs it, unless `BLIXARD_TEST_WAIVE` names it. */
import type { ProgramName } from "../../stack/programs.ts";

export type Need =
  | ProgramName
  | "browser"
  | "buildah"
  | "compiler"
  | "database-servers"
  | "disk-tools"
  | "docker-compose"
  | "drivers"
  | "etcd-versions"
  | "go"
  | "hardened-host"
  | "kvm-hosts"
  | "libvirt"
  | "lintian"
  | "mmdebstrap"
  | "newer-qemu"
  | "ntfy"
  | "pip"
  | "podman"
  | "nginx-image"
  | "psql"
  | "redis-image"
  | "postgres-image"
  | "restic"
  | "runc"
  | "s3-servers"
  | "shells"
  | "shop-image"
  | "site-images"
  | "ssh-guest"
  | "stack-namespaces"
  | "systemd";

/** What a need adds to the process of a job. */
export interface Provision {
  readonly environment?: Readonly<Record<string, string>>;
  /** It comes first on the PATH. */
  readonly programsDir?: string;
  /** The beginning of the job's command: a program that executes the rest. */
  readonly prefix?: readonly string[];
  /** Processes that a job starts stay for the next job. The provision ends them. */
  readonly keepsProcesses?: boolean;
}
