// What must be true of every page. The scripts are texts, because they run in the browser.

import axe from "axe-core";
import type { Frame, Page } from "playwright-core";

/** Collects errors of scripts, and what the content security policy has refused. */
export function collectErrors(page: Page): string[] {
  const errors: string[] = [];
  page.on("console", (message) => {
    // Chromium also reports each call that the node refuses, such as one for a VM that is being deleted.
    if (message.type() === "error" && !message.location().url.includes("/api/")) errors.push(message.text());
  });
  page.on("pageerror", (error) => errors.push(String(error)));
  return errors;
}

/** Waits until all parts of the page have their data. */
export async function settle(page: Page): Promise<void> {
  await page.getByRole("heading", { level: 1 }).waitFor();
  await page.locator(".loading").first().waitFor({ state: "detached" });
}

/** All rules that axe-core has on by default, including its best practices. */
export async function findBarriers(frame: Page | Frame, options: axe.RunOptions = {}): Promise<readonly string[]> {
  if ((await frame.evaluate("typeof axe")) === "undefined") await frame.evaluate(axe.source);
  const all = JSON.stringify({ iframes: false, preload: false, resultTypes: ["violations"], ...options });
  const violations = await frame.evaluate<axe.Result[]>(`axe.run(${all}).then(({ violations }) => violations)`);
  return violations.flatMap(({ id, nodes }) =>
    nodes.map(({ html, failureSummary }) => `${id}: ${html} ${failureSummary}`),
  );
}

const LAYOUT_FAULTS = `(() => {
  const faults = [];
  const overflow = document.documentElement.scrollWidth - document.documentElement.clientWidth;
  if (overflow > 0) faults.push("the page is " + overflow + " px too wide");
  for (const name of document.querySelectorAll("tbody th > div"))
    if (name.scrollWidth > name.clientWidth + 1) faults.push(name.textContent + " is cut");
  for (const cell of document.querySelectorAll("th, td, dd")) {
    const texts = document.createTreeWalker(cell, NodeFilter.SHOW_TEXT);
    for (let text = texts.nextNode(); text !== null; text = texts.nextNode()) {
      for (const { 0: word, index } of text.data.matchAll(/(?<!\\S)\\S{2,28}(?!\\S)/g)) {
        const range = new Range();
        range.setStart(text, index);
        range.setEnd(text, index + word.length);
        const lines = new Set([...range.getClientRects()].filter(({ width }) => width > 0).map(({ top }) => top));
        if (lines.size > 1) faults.push(word + " is broken");
      }
    }
  }
  return faults;
})()`;

/** A page that is wider than the window, names that are cut, and words in columns that are broken. */
export function findLayoutFaults(page: Page): Promise<readonly string[]> {
  return page.evaluate<string[]>(LAYOUT_FAULTS);
}
