/** The pages of every kind: the list of its objects, and one object. */
import type { Kind, ObjectOf } from "#kinds/kind.ts";
import { labelsText, objectProperties } from "#view/object-texts.ts";
import { usePolled } from "./live-data.ts";
import type { PageProps } from "./page-props.ts";
import { CommandLine, Failure, Loading, PropertyRows, Section, Time } from "./parts.tsx";

const INTERVAL_MS = 2_000;

type KindProps = PageProps & { readonly kind: Kind };

export function titleOf({ plural }: Kind): string {
  return `${plural.charAt(0).toUpperCase()}${plural.slice(1)}`;
}

export function ObjectsPage({ calls, all, kind }: KindProps) {
  const { value: page, failure } = usePolled((signal) => calls.objects(kind).list({}, { signal }), {
    key: kind.name,
    intervalMs: INTERVAL_MS,
  });
  // Usually, all calls fail for the same reason, which is shown already.
  const notice = all.failure === undefined && failure !== undefined ? <Failure error={failure} /> : null;
  if (page === undefined) return failure === undefined ? <Loading /> : notice;
  return (
    <>
      {notice}
      <h1>{titleOf(kind)}</h1>
      {page.items.length > 0 ? (
        <ObjectTable kind={kind} objects={page.items} />
      ) : (
        <div class="empty">
          <p>There are no {kind.plural}. To create one:</p>
          <CommandLine>{`blixard ${kind.name} create ${kind.example.join(" ")}`}</CommandLine>
        </div>
      )}
      {page.nextPageToken === "" ? null : (
        <p class="reason">
          These are the first {page.items.length}. <code>blixard {kind.name} list</code> shows all.
        </p>
      )}
    </>
  );
}

function ObjectTable({ kind, objects }: { readonly kind: Kind; readonly objects: readonly ObjectOf[] }) {
  // A phone has room for two of the kind's columns.
  const widthOf = (index: number) => (index < 2 ? undefined : "medium");
  return (
    <table>
      <thead>
        <tr>
          <th scope="col">Name</th>
          {kind.columns.map(({ title }, index) => (
            <th scope="col" key={title} class={widthOf(index)}>
              {title}
            </th>
          ))}
          <th scope="col" class="wide">
            Labels
          </th>
          <th scope="col" class="medium">
            Changed
          </th>
        </tr>
      </thead>
      <tbody>
        {objects.map((object) => (
          <tr key={object.metadata.id}>
            <th scope="row">
              <a href={`/${kind.plural}/${object.metadata.name}`}>{object.metadata.name}</a>
            </th>
            {kind.columns.map(({ title, text }, index) => (
              <td key={title} class={widthOf(index)}>
                {text(object)}
              </td>
            ))}
            <td class="wide">{labelsText(object.metadata.labels)}</td>
            <td class="medium">
              <Time at={object.metadata.updated?.time} />
            </td>
          </tr>
        ))}
      </tbody>
    </table>
  );
}

export function ObjectPage({ calls, all, kind, name }: KindProps & { readonly name: string }) {
  const { value: object, failure } = usePolled((signal) => calls.objects(kind).get({ name }, { signal }), {
    key: `${kind.name}/${name}`,
    intervalMs: INTERVAL_MS,
  });
  const notice = all.failure === undefined && failure !== undefined ? <Failure error={failure} /> : null;
  // What was known about an object is of no use when it has been deleted.
  const known = failure?.code === "OBJECT_NOT_FOUND" ? undefined : object;
  if (known === undefined && failure === undefined) return <Loading />;
  return (
    <>
      <h1>{known?.metadata.name ?? name}</h1>
      {notice}
      {known === undefined ? null : (
        <Section title={`Settings of the ${kind.name}`}>
          <dl>
            <PropertyRows of={objectProperties(kind, known)} />
          </dl>
        </Section>
      )}
    </>
  );
}
