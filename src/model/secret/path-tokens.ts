/** The paths of webhooks and of links that reset a password have a token, which must not reach a chat. Pure. */
import { looksInvented } from "./credential-names.ts";
import { HIDDEN_CREDENTIAL } from "./credentials.ts";

/** Numbers of orders and short IDs stay, because people recognize a request by them. */
const SHORTEST_TOKEN_LENGTH = 20;

export function hideTokensInPath(path: string): string {
  const isToken = (segment: string): boolean => segment.length >= SHORTEST_TOKEN_LENGTH && looksInvented(segment);
  return path.replaceAll(/[^/]+/g, (segment) => (isToken(segment) ? HIDDEN_CREDENTIAL : segment));
}
