/** Parses Markdown files for the tests of the documentation. */

export interface Snippet {
  /** Words after the opening fence. */
  readonly line: number;
  /** The whole info string: `sh node`. */
  readonly info: string;
  readonly text: string;
}

/** The fenced blocks in order. @throws SyntaxError if one does not end */
export function parseSnippets(markdown: string): readonly Snippet[] {
  const snippets: Snippet[] = [];
  let open: { readonly line: number; readonly info: string; readonly lines: string[] } | undefined;
  for (const [index, text] of markdown.split("\n").entries()) {
    if (open === undefined) {
      if (text.startsWith("```")) open = { line: index + 1, info: text.slice(3).trim(), lines: [] };
    } else if (text === "```") {
      snippets.push({ line: open.line, info: open.info, text: `${open.lines.join("\n")}\n` });
      open = undefined;
    } else {
      open.lines.push(text);
    }
  }
  if (open !== undefined) throw new SyntaxError(`the block that begins in line ${open.line} does not end`);
  return snippets;
}

/** Targets of links and pictures within the repository. */
export function localLinks(markdown: string): readonly string[] {
  return [...withoutSnippets(markdown).matchAll(/\]\(([^)\s]+)\)/g)]
    .map((match) => match[1] ?? "")
    .filter((target) => !/^[a-z]+:/.test(target));
}

/** Anchors of the headings, like GitHub's. */
export function anchorsOf(markdown: string): ReadonlySet<string> {
  const headings = withoutSnippets(markdown).matchAll(/^#+ +(.+)$/gm);
  return new Set(
    [...headings].map((match) =>
      (match[1] ?? "")
        .toLowerCase()
        .replaceAll(/[^\p{L}\p{N}\s_-]/gu, "")
        .trim()
        .replaceAll(" ", "-"),
    ),
  );
}

/** Files and folders of the repository in backticks, without patterns and placeholders. */
export function namedPaths(markdown: string): readonly string[] {
  return [...withoutSnippets(markdown).matchAll(/`([^`\n]+)`/g)]
    .map((match) => match[1] ?? "")
    .filter((word) => /^(src|test|docs|scripts|proto|guest|images|bench|telemetry|bin|\.ci)\/[\w./-]*$/.test(word));
}

/** The words of each `blixard …` in blocks of shell and in backticks, without quoted text and a command for a guest. */
export function namedCommands(markdown: string): readonly (readonly string[])[] {
  const scripts = parseSnippets(markdown).flatMap(({ info, text }) => (/^sh\b/.test(info) ? [text] : []));
  const spans = [...withoutSnippets(markdown).matchAll(/`([^`\n]+)`/g)].map(([, span = ""]) => span);
  const shell = [...scripts, ...spans].join("\n").replaceAll(/\\\n|'[^'\n]*'/g, " ");
  return [...shell.matchAll(/(?:^|[|(] ?|&& )(?:bin\/)?blixard ([a-z][^|;&)#\n]*)/gm)].map(([, line = ""]) =>
    line
      .replace(/ -- .*/, "")
      .trim()
      .split(/ +/),
  );
}

function withoutSnippets(markdown: string): string {
  return markdown.replaceAll(/^```.*\n[\s\S]*?^```$/gm, "");
}
