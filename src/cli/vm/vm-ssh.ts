/**
 * Runs the system's ssh and scp, connected to a guest through the node. For `vm ssh`, and for `vm exec` and `vm cp`
 * without the guest's agent. ssh handles terminals, pipes, signals and exit codes.
 *
 *   ssh ── ProxyCommand: blixard vm ssh-proxy ── API ── node ── the VM's own channel ── sshd
 *
 * The guest first reports its host keys through the same channel, so ssh can verify them without asking the user.
 */
import { createHash } from "node:crypto";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { quoteForShell } from "#base/shell-words.ts";
import { flag, optionName, textOption } from "../command.ts";
import type { CommandContext } from "../context.ts";
import { connectionOptions } from "../node-options.ts";
import { usageError } from "../usage-error.ts";

export const sshOptions = {
  user: textOption("NAME", "User to log in as (default: the first user of the guest who may log in with a key).", {
    short: "u",
  }),
  identity: textOption("FILE", "Private key to log in with (default: as configured for ssh).", {
    short: "i",
    complete: "file",
  }),
  ...connectionOptions,
};

export const agentOrSshOptions = {
  ssh: flag("Use SSH even if the guest has Blixard's agent."),
  ...sshOptions,
  identity: textOption("FILE", "Log in with this private key. Implies --ssh.", { short: "i", complete: "file" }),
  user: textOption(
    "NAME",
    "User in the guest (default: that of a container image, or else that of `blixard vm ssh`).",
    { short: "u" },
  ),
};

type SshOptionValues = { readonly [Name in keyof typeof sshOptions]: string | undefined };

export interface GuestLogin {
  readonly user: string;
  /** `ssh-ed25519 AAAA…` */
  readonly hostKey: string;
  /** The server ends the connection if a command is longer. */
  readonly maximumCommandBytes: number;
}

/** The guest's shell gets the command as one argument, and Linux limits those (MAX_ARG_STRLEN). */
const MAXIMUM_COMMAND_BYTES = 131_071;

// ssh prefers the types in this order.
const HOST_KEY_TYPES = ["ssh-ed25519", "ecdsa-sha2-nistp256", "ecdsa-sha2-nistp384", "ecdsa-sha2-nistp521", "ssh-rsa"];
const USER = /^[A-Za-z_][A-Za-z0-9_.-]{0,31}$/;
const KEY = /^[A-Za-z0-9+/]{32,8192}={0,3}$/;

/**
 * Options of ssh or scp for a VM.
 * @param command what ssh will run there
 * @throws BlixardError FILE_UNUSABLE, REQUEST_TOO_LARGE, VM_NOT_FOUND, VM_STATE_CONFLICT, GUEST_CHANNEL_UNAVAILABLE
 */
export async function connectSshTo(
  vm: string,
  options: SshOptionValues,
  { node, io, signal }: CommandContext,
  command = "",
): Promise<readonly string[]> {
  if (process.platform === "win32")
    throw new BlixardError("TOOL_MISSING", "SSH into a guest needs Linux or macOS", {
      hint: `Run the command in WSL. If the guest has Blixard's agent, \`blixard vm exec -t ${vm} -- sh\` gives you a shell.`,
    });
  requireIdentity(options.identity);
  const vms = node.client(VmService);
  // Ends after the first reply, before the guest would start a session.
  const known = new AbortController();
  const until = AbortSignal.any([signal, known.signal]);
  let login: GuestLogin | undefined;
  for await (const { output } of vms.connectVmSsh(nameOnly(vm, until), { signal: until, timeoutMs: 0 })) {
    login = parseGreeting(Buffer.from(output).toString("latin1"));
    break;
  }
  known.abort();
  if (login === undefined) {
    throw new BlixardError("GUEST_CHANNEL_UNAVAILABLE", "the guest does not say who may log in", {
      hint: `See how far it has booted with \`blixard vm logs ${vm}\`.`,
    });
  }
  const bytes = Buffer.byteLength(command);
  if (bytes > login.maximumCommandBytes) {
    const message = `the command has ${bytes} bytes, and ${vm} takes at most ${login.maximumCommandBytes}`;
    throw new BlixardError("REQUEST_TOO_LARGE", message, {
      hint: `Pass it on standard input, which has no limit: \`blixard vm exec ${vm} -- sh <script\`.`,
    });
  }
  return planSshOptions(vm, options, login, io.self);
}

/** ssh would only warn, and try other keys. It replaces `~` by itself. */
function requireIdentity(file: string | undefined): void {
  if (file === undefined || file.startsWith("~") || existsSync(file)) return;
  throw new BlixardError("FILE_UNUSABLE", `there is no private key ${file}`, {
    hint: "Check the path after -i. To give a command a terminal, use `blixard vm exec -t`.",
  });
}

/** Names the VM and keeps the stream open, because closing it would end the connection. */
async function* nameOnly(vm: string, until: AbortSignal) {
  yield { message: { case: "vm", value: vm } } as const;
  await once(until, "abort");
}

/** This text comes from the guest, so only values that are safe for ssh are accepted. */
function parseGreeting(output: string): GuestLogin | undefined {
  const [, words] = /^blixard-ssh 1 ([^\r\n]*)/.exec(output) ?? [];
  if (words === undefined) return undefined;
  const values = new Map(words.matchAll(/(?:^| )([^ =]+)=([^ ]*)/g).map(([, name, value]) => [name, value]));
  const user = values.get("user") ?? "";
  const type = HOST_KEY_TYPES.find((candidate) => KEY.test(values.get(candidate) ?? ""));
  if (type === undefined || !USER.test(user)) return undefined;
  const maximumCommandBytes = Math.min(Number(values.get("command-bytes")) || Infinity, MAXIMUM_COMMAND_BYTES);
  return { user, hostKey: `${type} ${values.get(type)}`, maximumCommandBytes };
}

function planSshOptions(vm: string, options: SshOptionValues, login: GuestLogin, self: readonly string[]): string[] {
  const { user = login.user, identity } = options;
  const forwarded = (["context", "project", "endpoint", "dataDir", "tokenFile"] as const).flatMap((name) => {
    const value = options[name];
    return value === undefined ? [] : [`--${optionName(name)}=${value}`];
  });
  const proxy = [...self, "vm", "ssh-proxy", vm, ...forwarded].map(quoteForShell).join(" ");
  const settings = [
    `ProxyCommand=${escapeTokens(proxy)}`,
    `User=${user}`,
    // Users can let ssh share connections by this name (ControlPath). Other machines have the VM's name, too: VMs of other
    // clusters, earlier VMs, or hosts in the network. Only this guest has its key.
    `HostName=${vm}-${createHash("sha256").update(login.hostKey).digest("hex").slice(0, 16)}`,
    `HostKeyAlias=${vm}`,
    // Only the key that the guest reported is trusted, whatever other files contain.
    `KnownHostsCommand=/bin/echo %H ${login.hostKey}`,
    "UserKnownHostsFile=/dev/null",
    "GlobalKnownHostsFile=/dev/null",
    "StrictHostKeyChecking=yes",
    "UpdateHostKeys=no",
    "CheckHostIP=no",
    // Ends connections to guests that have not answered for ten minutes.
    "ServerAliveInterval=15",
    "ServerAliveCountMax=40",
  ];
  return [...(identity === undefined ? [] : ["-i", identity]), ...settings.flatMap((setting) => ["-o", setting])];
}

/** ssh replaces `%h` and similar in a ProxyCommand. */
function escapeTokens(text: string): string {
  return text.replaceAll("%", "%%");
}

export interface CopyPath {
  /** Undefined: the path is on this machine. */
  readonly vm: string | undefined;
  readonly path: string;
}

/** `web:/var/www` is a path in the VM web. `./a:b` and `/a:b` are local paths, and on Windows `C:\a` too. */
export function parseCopyPath(text: string): CopyPath {
  const colon = text.indexOf(":");
  const isOnWindows = process.platform === "win32" && /^[a-z]:[\\/]|^[^:]*\\/i.test(text);
  const isLocal = colon === -1 || text.slice(0, colon).includes("/") || isOnWindows;
  if (!isLocal && colon === 0) usageError(`"${text}" has no VM before the colon`, "Write VM:PATH, or ./PATH.");
  return isLocal ? { vm: undefined, path: text } : { vm: text.slice(0, colon), path: text.slice(colon + 1) };
}

/** @throws BlixardError USAGE */
export function refuseProgramWithSsh(program: string | undefined): void {
  if (program !== undefined)
    usageError("only Blixard's guest agent can choose a program", "Leave out --ssh and --identity.");
}
