/** Says what the last change has done, and where to go on. It belongs to the frame, because a change may end its own page. */
import { type ComponentChildren, createContext } from "preact";
import { useCallback, useState } from "preact/hooks";
import { navigate, projectOfAddress } from "../data/address.ts";
import { Link } from "./link.tsx";
import { Paragraph } from "./parts.tsx";

export interface Result {
  readonly text: string;
  /** This page shows how it goes on. */
  readonly link?: readonly [title: string, path: string] | undefined;
  /** This page opens at once. */
  readonly opens?: string;
  /** The change has done less than its user may expect. */
  readonly isPartial?: boolean;
}

export const ShowResult = createContext<(result: Result) => void>(() => undefined);

function presentPage(): string {
  return `${projectOfAddress()} ${location.pathname}`;
}

export function Results({ children }: { readonly children: ComponentChildren }) {
  const [shown, setShown] = useState<Result & { readonly page: string }>();
  const show = useCallback((result: Result) => {
    if (result.opens !== undefined) navigate(result.opens);
    setShown({ ...result, page: presentPage() });
  }, []);
  if (shown !== undefined && shown.page !== presentPage()) setShown(undefined);
  return (
    <ShowResult.Provider value={show}>
      {children}
      {/* Screen readers announce only changes of a region that already exists. */}
      <div class="result" role="status" aria-label="Result">
        {shown && (
          <div class="notice" data-kind={shown.isPartial === true ? "warning" : "fine"}>
            <Paragraph text={shown.text} />
            <div class="actions">
              {shown.link && <Link href={shown.link[1]}>{shown.link[0]}</Link>}
              <button type="button" class="quiet" onClick={() => setShown(undefined)}>
                Dismiss
              </button>
            </div>
          </div>
        )}
      </div>
    </ShowResult.Provider>
  );
}

/** The texts that the CLI prints as lines may lack their capital and their period. */
export function joinSentences(lines: readonly string[]): string {
  return lines
    .map((line) => `${line.charAt(0).toUpperCase()}${line.slice(1)}${line.endsWith(".") ? "" : "."}`)
    .join(" ");
}
