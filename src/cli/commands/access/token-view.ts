/** Shared by the commands about tokens and users. */
import { durationFromMs, type Timestamp } from "@bufbuild/protobuf/wkt";
import type { Token } from "#gen/api/blixard/v1/access_pb.ts";
import { CallerRole } from "#gen/api/blixard/v1/method_rules_pb.ts";
import type { TokenRole } from "#model/access/access.ts";
import { tokenRoleCodec } from "#wire/enum-codec.ts";
import { option } from "../../command.ts";
import type { CliIo } from "../../io.ts";
import { enumText } from "#view/enum-text.ts";
import { printable } from "../../output/text.ts";
import { shortDuration, timestampMs } from "#view/time.ts";
import { durationMs } from "../../values.ts";

export const lifetimeOption = option(
  "DURATION",
  "Time until the token expires, from 1m to 30d (default: 1h).",
  (text) => durationFromMs(durationMs(text)),
);

export function roleToWire(role: TokenRole): CallerRole {
  return tokenRoleCodec.toWire(role);
}

export function roleText(role: CallerRole | undefined): string {
  return enumText(CallerRole, role);
}

export function remainingText(expireTime: Timestamp | undefined, nowMs: number): string {
  const timeMs = timestampMs(expireTime);
  return timeMs === undefined ? "" : shortDuration(Math.max(0, timeMs - nowMs));
}

/** Written to stderr, so that stdout contains only the token. */
export async function explainToken(
  { token, secret }: { readonly token?: Token | undefined; readonly secret: string },
  io: CliIo,
): Promise<void> {
  const role = roleText(token?.role);
  const lifetime = remainingText(token?.expireTime, io.now());
  const join = "blixard node run --join TOKEN";
  const logIn = "blixard login TOKEN";
  const lines = [
    ...(role === ""
      ? [
          `This token admits one node and one user. It expires in ${lifetime}.`,
          `On another machine: ${join}`,
          `On a laptop: ${logIn}`,
        ]
      : [
          `This token works once and expires in ${lifetime}. Role: ${role}.`,
          `Use it on the other machine: ${role === "node" ? join : logIn}`,
        ]),
    ...(isOwnAddress(secret.slice(secret.lastIndexOf("@") + 1))
      ? ["This node can only be reached from its own machine: set [node] bind to an address that others can reach."]
      : []),
  ];
  await io.stderr.write(`${lines.map(printable).join("\n")}\n`);
}

/** It is allowed, because commands on a node's own machine need no user. */
export async function warnOfLastAdmin(name: string, io: CliIo): Promise<void> {
  const advice = `To get one back, run this on the machine of a node: \`blixard access create ${name} --role admin\`.`;
  await io.stderr.write(
    `${printable(`warning: ${name} was the only admin, so no user can manage the cluster now. ${advice}`)}\n`,
  );
}

function isOwnAddress(address: string): boolean {
  return /^(127\.|localhost:|\[::1\])/.test(address);
}
