/** Users of single projects know the names of nodes, but may not open their pages. */
import { createContext } from "preact";
import { useContext } from "preact/hooks";
import { nodePath } from "#view/paths.ts";

export const SeesNodes = createContext(true);

export function NodeLink({ id }: { readonly id: string }) {
  const seesNodes = useContext(SeesNodes);
  if (id === "") return null;
  return seesNodes ? (
    <a class="word" href={nodePath(id)}>
      {id}
    </a>
  ) : (
    <span class="word">{id}</span>
  );
}
