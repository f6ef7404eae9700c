/** The session of this browser. Its key is stored by origin, which includes the port, so pages on other ports never get it. */

const STORED_KEY = "blixard-session";

export function sessionKey(): string {
  return localStorage.getItem(STORED_KEY) ?? "";
}

/** Exchanges the key in a link for a session. The link keeps the page that it opens, without the key. */
export async function beginSession(): Promise<void> {
  const linkKey = location.hash.slice(1);
  if (!/^[0-9a-f]{64}$/.test(linkKey)) return;
  history.replaceState(null, "", `${location.pathname}${location.search}`);
  const response = await fetch("/session", { method: "POST", headers: { authorization: `Bearer ${linkKey}` } });
  if (!response.ok) return;
  const { key } = (await response.json()) as { readonly key: string };
  localStorage.setItem(STORED_KEY, key);
}
