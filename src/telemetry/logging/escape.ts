/**
 * Logs contain text from guests, peers and users. Characters that could move a terminal's cursor, fake another line or
 * hide text are escaped: C0 and C1 controls, DEL, line separators, and characters that change the writing direction or
 * are invisible (Unicode "Bidi_Control" and zero width).
 */
// oxfmt-ignore
const UNSAFE = /[\u0000-\u001f\u007f-\u009f\u061c\u200b-\u200f\u2028-\u202e\u2060-\u2069\ufeff]|[\ud800-\udbff](?![\udc00-\udfff])|(?<![\ud800-\udbff])[\udc00-\udfff]/g;

const SHORT: Readonly<Record<string, string>> = { "\n": "\\n", "\r": "\\r", "\t": "\\t" };

export function escapeControls(text: string): string {
  return text.replace(UNSAFE, (character) => SHORT[character] ?? unicodeEscape(character));
}

/** The text is already JSON, so every escape is valid inside a JSON string. */
export function escapeJsonControls(json: string): string {
  return json.replace(UNSAFE, unicodeEscape);
}

function unicodeEscape(character: string): string {
  return `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
}
