/** The session of this browser. Its key is stored by origin, which includes the port, so pages on other ports never get it. */

const STORED_KEY = "blixard-session";
const WANTED_PAGE = "blixard-wanted-page";

export function sessionKey(): string {
  return localStorage.getItem(STORED_KEY) ?? "";
}

/** The link from the terminal leads to the overview. If it is opened in this tab, it leads back to this page instead. */
export function rememberPage(): void {
  const page = `${location.pathname}${location.search}`;
  if (page !== "/") sessionStorage.setItem(WANTED_PAGE, page);
}

/** Exchanges the key in a link for a session. The link keeps the page that it opens, without the key. */
export async function beginSession(): Promise<void> {
  const wanted = location.pathname === "/" ? sessionStorage.getItem(WANTED_PAGE) : null;
  sessionStorage.removeItem(WANTED_PAGE);
  const linkKey = location.hash.slice(1);
  if (!/^[0-9a-f]{64}$/.test(linkKey)) return;
  history.replaceState(null, "", `${location.origin}${wanted ?? location.pathname + location.search}`);
  const response = await fetch("/session", { method: "POST", headers: { authorization: `Bearer ${linkKey}` } });
  if (!response.ok) return;
  const { key } = (await response.json()) as { readonly key: string };
  localStorage.setItem(STORED_KEY, key);
}
