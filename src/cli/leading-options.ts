const LEADING_OPTION = /^(--(endpoint|data-dir|token-file|context|project|output)(=.*)?|-o.*)$/;
const WITH_VALUE = /=|^-o./;
const COMPOSE_FLAG = /^--(?:compatibility|all-resources|dry-run|no-ansi|verbose)$/;
/** After a verb, these letters mean other options, as in `logs -f` and `run -p`. */
const COMPOSE_LETTERS: Readonly<Record<string, string>> = { "-f": "--file", "-p": "--project-name" };

/** Converts `--data-dir X vm list` to `vm list --data-dir X`. Words after `--` belong to another program. */
export function moveLeadingOptions(argv: readonly string[]): readonly string[] {
  let index = 0;
  while (LEADING_OPTION.test(argv[index] ?? "")) index += WITH_VALUE.test(argv[index] ?? "") ? 1 : 2;
  const [leading, command] = [argv.slice(0, index), argv.slice(index)];
  if (command[0] === "compose") return moveComposeOptions(leading, command.slice(1));
  const end = command.includes("--") ? command.indexOf("--") : command.length;
  return [...command.slice(0, end), ...leading, ...command.slice(end)];
}

/** Converts `compose -f X exec web ls` to `compose exec --file X web ls`. The last words may be those of a guest. */
function moveComposeOptions(leading: readonly string[], words: readonly string[]): readonly string[] {
  const options = [...leading];
  const rest = [...words];
  while (/^-(?!h$|-help$|v$|-version$)./.test(rest[0] ?? "")) {
    const [word = ""] = rest.splice(0, 1);
    const long = COMPOSE_LETTERS[word.slice(0, 2)];
    const option = long === undefined ? word : long + word.slice(2).replace(/^=?(?=.)/, "=");
    options.push(option, ...rest.splice(0, option.includes("=") || COMPOSE_FLAG.test(option) ? 0 : 1));
  }
  const [verb, ...own] = rest;
  if (verb === undefined) return ["compose"];
  const firstValue = own.findIndex((word) => !word.startsWith("-"));
  // Compose still accepts this earlier spelling.
  const spelled = own.map((word, index) => (word === "--no-TTY" && index < firstValue ? "--no-tty" : word));
  return ["compose", verb === "-v" || verb === "--version" ? "version" : verb, ...options, ...spelled];
}
