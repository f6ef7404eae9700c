const LEADING_OPTION = /^(--(endpoint|data-dir|token-file|context|project|output)(=.*)?|-o.*)$/;
const WITH_VALUE = /=|^-o./;

/** Converts `--data-dir X vm list` to `vm list --data-dir X`. Words after `--` belong to another program. */
export function moveLeadingOptions(argv: readonly string[]): readonly string[] {
  let index = 0;
  while (LEADING_OPTION.test(argv[index] ?? "")) index += WITH_VALUE.test(argv[index] ?? "") ? 1 : 2;
  const command = argv.slice(index);
  const end = command.includes("--") ? command.indexOf("--") : command.length;
  return [...command.slice(0, end), ...argv.slice(0, index), ...command.slice(end)];
}
