/**
 * Finds the name of a Compose project without parsing its YAML. Loading the parser would take a third of the time of
 * `compose ps`. It answers only for files in the usual block style. Pure.
 */
const TOP_LEVEL_LINE = /^[^\s#].*$/gm;
const PLAIN_KEY = /^(?!include:)[\w.-]+:(?:\s|$)/;
const NAME = /^name: +(["']?)([a-z][\w-]*)\1(?:\s+#.*)?\s*$/;
/** `x-blixard.project` chooses the project of the cluster. Anchors can bring that key from anywhere in a file. */
const PROJECT_KEY = /\bproject["']?\s*:/;

/** Returns the last `name`, an empty text if the files have none, or undefined if only the parser can tell. */
export function guessName(texts: readonly string[]): string | undefined {
  let name = "";
  for (const text of texts) {
    const lines = text.match(TOP_LEVEL_LINE) ?? [];
    if (lines.length === 0 || PROJECT_KEY.test(text) || !lines.every((line) => PLAIN_KEY.test(line))) return undefined;
    for (const line of lines.filter((each) => each.startsWith("name:"))) {
      const [, , plain] = NAME.exec(line) ?? [];
      if (plain === undefined) return undefined;
      name = plain;
    }
  }
  return name;
}
