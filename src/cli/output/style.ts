/** Colours. Disabled without a terminal, and by NO_COLOR (no-color.org) or TERM=dumb. */
import type { Environment } from "#config/paths.ts";
import { styleText } from "node:util";

export type StyleName = "bold" | "dim" | "red" | "green" | "yellow" | "cyan" | "magenta" | "blue";
export type Style = (name: StyleName, text: string) => string;

export const plainStyle: Style = (_name, text) => text;

export const colouredStyle: Style = (name, text) => text && styleText(name, text, { validateStream: false });

export function chooseStyle(stream: { readonly isTerminal: boolean }, environment: Environment): Style {
  const refused = (environment["NO_COLOR"] ?? "") !== "" || environment["TERM"] === "dumb";
  return stream.isTerminal && !refused ? colouredStyle : plainStyle;
}

/** Returns whether box-drawing characters can be shown. Only a locale without UTF-8 prevents this. */
export function supportsUnicode(environment: Environment): boolean {
  const locale = environment["LC_ALL"] || environment["LC_CTYPE"] || environment["LANG"] || "";
  return locale === "" || /utf-?8/i.test(locale);
}
