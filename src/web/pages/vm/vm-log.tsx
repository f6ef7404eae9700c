/** The end of a VM's serial log, which follows new output. */
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import type { BlixardError } from "#base/errors.ts";
import { describeLogGap } from "#view/log/log-gap.ts";
import { createTerminalFilter } from "#model/log/terminal-filter.ts";
import { followStream, useWhileVisible } from "../data/live-data.ts";
import { useCalls } from "../data/node-calls.ts";
import { LoadFailure, Section } from "../parts/parts.tsx";

const FIRST_LINES = 300;
/** An empty log sends no message. */
const EMPTY_AFTER_MS = 1_500;
const MAXIMUM_CHARACTERS = 200_000;

/** @param startedAt another start of the guest begins the log again */
export function VmLog({ vm, startedAt }: { readonly vm: string; readonly startedAt: string }) {
  const calls = useCalls();
  const [text, setText] = useState<string>();
  const [failure, setFailure] = useState<BlixardError>();
  const box = useRef<HTMLPreElement>(null);
  const isAtEnd = useRef(true);

  useWhileVisible([calls, vm, startedAt], (signal) => {
    const follow = async (onProgress: () => void): Promise<void> => {
      const filter = createTerminalFilter();
      const request = { vm, follow: true, tailLines: FIRST_LINES };
      let shown = "";
      let frame = 0;
      const show = (): void => {
        frame = 0;
        if (signal.aborted) return;
        setText(shown);
        setFailure(undefined);
      };
      for await (const message of calls.vms.readVmLog(request, { signal })) {
        onProgress();
        shown = (shown + describeLogGap(message) + filter(message.data)).slice(-MAXIMUM_CHARACTERS);
        // A guest can write more often than the screen changes.
        frame ||= requestAnimationFrame(show);
      }
      show();
    };
    const timer = setTimeout(() => setText((last) => last ?? ""), EMPTY_AFTER_MS);
    signal.addEventListener("abort", () => clearTimeout(timer));
    return followStream(signal, follow, setFailure);
  });

  useLayoutEffect(() => {
    if (isAtEnd.current && box.current !== null) box.current.scrollTop = box.current.scrollHeight;
  }, [text]);

  const onScroll = ({ currentTarget }: { readonly currentTarget: Element }): void => {
    const { scrollHeight, scrollTop, clientHeight } = currentTarget;
    isAtEnd.current = scrollHeight - scrollTop - clientHeight < 20;
  };
  return (
    <Section title="Serial log">
      <LoadFailure of={{ value: undefined, failure }} />
      <pre ref={box} class="log" role="log" aria-live="off" aria-label="Serial log" tabIndex={0} onScroll={onScroll}>
        {text ||
          (failure === undefined && (text === undefined ? "Loading…" : "The guest has not written anything yet."))}
      </pre>
    </Section>
  );
}
