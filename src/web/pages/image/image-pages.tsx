/** Shows the images and templates that VMs start from. */
import type { ComponentChildren } from "preact";
import { type CatalogImage, type Image, ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import type { Template } from "#gen/api/blixard/v1/template_pb.ts";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { approximateSize } from "#base/quantity.ts";
import { countText } from "#view/counts.ts";
import { bootText, digestText, filesText, isTemplate, machineText, templateProperties } from "#view/image-texts.ts";
import { templatePath } from "#view/paths.ts";
import { allVms, formatSelection } from "#view/vm-selection.ts";
import { commandInProject } from "../data/address.ts";
import { useMay } from "../data/caller.ts";
import { type Polled, usePolled } from "../data/live-data.ts";
import { listAll, type Listed } from "../data/node-calls.ts";
import { type Change, ChangeButton, useChanges } from "../parts/changes.tsx";
import { Link } from "../parts/link.tsx";
import { CommandLine, Loaded, PageHeader, Properties, Section, Time } from "../parts/parts.tsx";
import { type Column, ListTable, Table } from "../parts/table.tsx";

const CATALOG_INTERVAL_MS = 300_000;

export function ImagesPage() {
  const list = usePolled(({ images }, call) =>
    listAll(images.listImages, call, (page) => page.images.filter((image) => !isTemplate(image))),
  );
  const columns: readonly Column<Image>[] = [
    { title: "Files", shownFrom: "wide", cell: filesText },
    { title: "Digest", shownFrom: "wide", cell: (image) => <code>{digestText(image)}</code> },
  ];
  return (
    <>
      <PageHeader title="Images" />
      <Sources noun="image" list={list} columns={columns}>
        <p>There are no images yet. Import one in a terminal.</p>
      </Sources>
      <Catalog />
    </>
  );
}

export function TemplatesPage() {
  const list = usePolled(({ templates }, call) => listAll(templates.listTemplates, call, (page) => page.templates));
  const columns: readonly Column<Template>[] = [
    { title: "Machine", shownFrom: "wide", cell: machineText },
    { title: "Saves a boot of", kind: "number", shownFrom: "wide", cell: bootText },
  ];
  return (
    <>
      <PageHeader title="Templates">
        <p class="muted">A VM from a template continues where a saved guest was, instead of booting.</p>
      </PageHeader>
      <Sources noun="template" list={list} columns={columns}>
        <p>There are no templates yet. Save a running VM on its tab Storage, or in a terminal:</p>
        <CommandLine>{commandInProject("template", "create", "web-ready", "--vm", "web")}</CommandLine>
      </Sources>
    </>
  );
}

export function TemplatePage({ name }: { readonly name: string }) {
  const found = usePolled(({ templates }, call) => templates.getTemplate({ name }, call));
  return (
    <>
      <PageHeader title={name} />
      <Section title="Details of the template">
        <Loaded of={found}>{(value) => <Properties of={templateProperties(value)} />}</Loaded>
      </Section>
    </>
  );
}

interface SourcesProps<T> {
  readonly noun: "image" | "template";
  readonly list: Polled<Listed<T>>;
  readonly columns: readonly Column<T>[];
  /** The children are shown in place of an empty list. */
  readonly children: ComponentChildren;
}

function Sources<T extends Image | Template>({ noun, list, columns: own, children }: SourcesProps<T>) {
  const changes = useChanges(list.reload);
  const mayCreate = useMay()(VmService.method.createVm);
  const deleting = (name: string): Change => ({
    method: ImageService.method.deleteImage,
    title: `Delete ${name}?`,
    consequence: `No VM can be created from the ${noun} any more.`,
    command: () => commandInProject(noun, "delete", name),
    answer: "Delete",
    isDangerous: true,
    async run({ images }, { operationId }) {
      await images.deleteImage({ name, operationId });
      return { text: `The ${noun} ${name} is deleted.` };
    },
  });
  const columns: readonly Column<T>[] = [
    {
      title: "Name",
      kind: "name",
      cell: ({ name, shared }) => (
        <>
          {noun === "template" ? <Link href={templatePath(name)}>{name}</Link> : name}{" "}
          {shared ? <span class="tag">shared</span> : null}
        </>
      ),
    },
    ...own,
    { title: "Size", kind: "number", shownFrom: "medium", cell: ({ sizeBytes }) => approximateSize(sizeBytes) },
    {
      title: "Used by",
      shownFrom: "medium",
      cell: ({ name, usedBy }) =>
        usedBy.length > 0 && (
          <Link href={`/vms${formatSelection({ ...allVms, text: name })}`}>{countText(usedBy.length, "VM")}</Link>
        ),
    },
    { title: "Created", shownFrom: "medium", cell: ({ createTime }) => <Time at={createTime} /> },
    {
      title: "Actions",
      kind: "controls",
      cell: ({ name, project, usedBy }) => (
        <>
          {mayCreate && (
            <Link
              class="button"
              href={`/create?${noun}=${encodeURIComponent(name)}`}
              aria-label={`Create a VM from ${name}`}
            >
              Create a VM
            </Link>
          )}
          {/* One that is only shared belongs to the cluster, and one that is used cannot be deleted. */}
          {project === "" || usedBy.length > 0 ? null : (
            <ChangeButton changes={changes} change={deleting(name)} subject={name} />
          )}
        </>
      ),
    },
  ];
  return (
    <>
      <ListTable
        label={`All ${noun}s`}
        list={list}
        columns={columns}
        keyOf={({ name, project }) => `${project}/${name}`}
        command={commandInProject(noun, "list")}
      >
        {children}
      </ListTable>
      {changes.dialog}
    </>
  );
}

function Catalog() {
  const catalog = usePolled(({ images }, call) => images.listCatalogImages({}, call), {
    intervalMs: CATALOG_INTERVAL_MS,
  });
  const columns: readonly Column<CatalogImage>[] = [
    { title: "Image", kind: "name", shownFrom: "medium", cell: ({ name, title }) => title || name },
    {
      title: "Command",
      kind: "prose",
      cell: ({ name }) => <CommandLine>{commandInProject("image", "import", name)}</CommandLine>,
    },
  ];
  return (
    <Section
      title="Well-known images"
      aside={<p>The command downloads them. It also imports disks and container images.</p>}
    >
      <Loaded of={catalog}>
        {({ images }) => <Table label="Well-known images" columns={columns} rows={images} keyOf={({ name }) => name} />}
      </Loaded>
    </Section>
  );
}
