/** Parses `TOKEN@HOST:PORT`, which is used to join or log in. */
import { BlixardError } from "#base/errors.ts";
import { parseServerAddress, type ServerAddress } from "#base/url-parts.ts";
import { type JoinToken, parseJoinToken } from "./join-token.ts";

export interface Invitation extends JoinToken {
  /** The token without the address. */
  readonly text: string;
  readonly address: ServerAddress;
}

/** @throws BlixardError TOKEN_INVALID */
export function parseInvitation(text: string): Invitation {
  const at = text.lastIndexOf("@");
  const address = at === -1 ? undefined : parseServerAddress(text.slice(at + 1));
  if (address === undefined) {
    throw new BlixardError("TOKEN_INVALID", "the token has no address", {
      hint: "Write TOKEN@HOST:PORT, as `blixard cluster token create` prints it.",
    });
  }
  // The output of `cluster token create` already contains an address, but some users append another one.
  const token = text.slice(0, text.indexOf("@"));
  return { ...parseJoinToken(token), text: token, address };
}
