/**
 * Replaces credentials in the texts of answers, plans and exports with a placeholder. Pure.
 *
 * Commands are shown, except for their credentials, and for the texts that a file has had with a reference.
 */
import { hash } from "node:crypto";
import type { ValueSources } from "#model/applied.ts";
import {
  type CredentialSettings,
  HIDDEN_CREDENTIAL,
  hideCredentials,
  hideCredentialsInText,
} from "#model/secret/credentials.ts";
import { commandTextsOf, mapCommandTexts } from "#model/command-texts.ts";

/** `ValueSources` remembers texts and variables in this form. */
export function digestOf(text: string): string {
  return hash("sha256", text, "base64url").slice(0, 12);
}

/** @param replace gets the key of each text that has something to hide, and returns what replaces the whole text */
export function hideCommands<T extends CredentialSettings>(
  settings: T,
  sources: ValueSources | undefined,
  replace?: (key: string) => string,
): T {
  const originals = commandTextsOf(settings);
  const masked = hideCredentials(settings);
  if (originals.size === 0) return masked;
  const fromReferences = new Set(sources?.hiddenTexts);
  return mapCommandTexts(masked, (text, key) => {
    const original = originals.get(key) ?? "";
    if (fromReferences.size > 0 && fromReferences.has(digestOf(original))) return replace?.(key) ?? HIDDEN_CREDENTIAL;
    return text === original ? text : (replace?.(key) ?? text);
  });
}

/** The placeholder has a space, but it does not end the URL that it is in. */
const WORD_OF_TEXT = /(?:\(not shown\)|[^\s"`<>])+/g;
/** Hints show this form. */
const EXAMPLE_URL = /^\(?\w+:\/\/user:password@[^?/]*$/i;

function mayHaveUrlWithCredential(text: string): boolean {
  return (text.includes("://") && text.includes("@")) || (text.includes("?") && text.includes("="));
}

/** Hides the credentials of the URLs in any text. Its other words are not a command, so they stay. */
export function hideInUrls(text: string): string {
  if (!mayHaveUrlWithCredential(text)) return text;
  return text.replaceAll(WORD_OF_TEXT, (word) =>
    mayHaveUrlWithCredential(word) && !EXAMPLE_URL.test(word) ? hideCredentialsInText(word) : word,
  );
}
