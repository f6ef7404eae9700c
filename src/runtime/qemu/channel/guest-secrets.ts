/** Gives a guest its secrets. The hook `receive-secrets` in `../seed/agent-hooks.ts` is the other end. */
import { quoteForShell } from "#base/shell-words.ts";
import { isFileTarget, namesSecret, type SecretValues } from "#model/secret/vm-secrets.ts";
import type { AgentSession } from "./agent-port.ts";
import { requireSuccess } from "./guest-commands.ts";
import { splitTarget } from "#model/program-names.ts";

const SHELL_NAME = /^[A-Za-z_]\w*$/;

/** Repeating it has no further effect. @throws BlixardError GUEST_REQUEST_FAILED, and the errors of the stream */
export async function sendSecrets(session: AgentSession, secrets: SecretValues): Promise<void> {
  const stream = session.open({ kind: "request", words: ["hook", "receive-secrets"] });
  stream.input.end(secretsScript(secrets));
  await requireSuccess(stream, "the hook for secrets");
}

/** With the braces, a shell runs nothing of a script that was cut off. */
function secretsScript(secrets: SecretValues): string {
  const targets = Object.entries(secrets).filter(([target]) => !namesSecret(target));
  const calls = targets.map(([text, value]) => {
    const { program, target } = splitTarget(text);
    return `${program === undefined ? "" : `in_program ${quoteForShell(program)} `}${callOf(target, value)}`;
  });
  return `{ ${calls.join(" &&\n")}; }`;
}

function callOf(target: string, value: Uint8Array): string {
  const bytes = Buffer.from(value).toString("latin1");
  if (isFileTarget(target)) return `add_secret_file ${quoteForShell(target)} ${printfFormat(bytes)}`;
  // Shells and systemd read double quotes alike. With any other name, a shell would run the line as a command.
  const assignment = SHELL_NAME.test(target) ? `${target}="${bytes.replaceAll(/["$\\`]/g, "\\$&")}"\n` : "";
  const name = Buffer.from(target).toString("latin1");
  return `add_secret_variable ${printfFormat(`${name}=${bytes}\0`)} ${printfFormat(assignment)}`;
}

/** `printf` is part of the shell, so it writes any bytes without a process that has them as arguments. */
function printfFormat(bytes: string): string {
  return `'${bytes.replaceAll(/\W/g, (byte) => `\\${byte.charCodeAt(0).toString(8).padStart(3, "0")}`)}'`;
}
