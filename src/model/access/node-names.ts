/** Users of single projects do not learn the addresses of nodes. Pure. */

const IPV4_ADDRESS = /(?<![\d.])\d{1,3}(?:\.\d{1,3}){3}(?!\d)/g;
const IPV6_ADDRESS = /(?<![\da-f:])[\da-f]{0,4}(?::[\da-f]{0,4}){2,7}(?<![\da-f]:)/g;

/** Replaces each address of a node by the node's name. */
export function withNames(
  text: string,
  { nodeAt }: { readonly nodeAt: (address: string) => string | undefined },
): string {
  const name = (address: string): string => nodeAt(address) ?? address;
  return text.replace(IPV4_ADDRESS, name).replace(IPV6_ADDRESS, name);
}
