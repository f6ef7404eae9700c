/** The form to create a VM, beside the command that does the same. See `../../vm-form.ts`. */
import { fromJson } from "@bufbuild/protobuf";
import { useRef, useState } from "preact/hooks";
import { CreateVmRequestSchema, VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { networkKind } from "#kinds/declared/network/network.ts";
import { isTemplate } from "#view/image-texts.ts";
import { vmPath } from "#view/paths.ts";
import { useMay } from "../data/caller.ts";
import { type FormInput, type FormReading, type FormValues, VM_FORM_PATH } from "../../vm-form.ts";
import { navigate, projectOfAddress } from "../data/address.ts";
import { usePolled } from "../data/live-data.ts";
import { toFailure, useCalls } from "../data/node-calls.ts";
import { sessionKey } from "../data/session.ts";
import { CommandLine, Failure, Loaded, NotAllowed, PageHeader, Section, Sentence } from "../parts/parts.tsx";

/** The first group is always open. Inputs that no group names are in the last one. */
const groups: readonly (readonly [title: string, names: string])[] = [
  ["Basics", "name label image template vcpus memory network publish"],
  ["Disks", "volume diskSize disk root diskCopies protect"],
  ["Login and first boot", "sshKey userData hostname"],
  [
    "Container",
    "env command entrypoint user workdir init stopSignal readOnly tmpfs shmSize sysctl ulimit addHost secretMode program startAfter readyPatience readyInterval readyStartPeriod readyStartInterval",
  ],
  ["Network", "egress egressRange address alias macAddress"],
  ["Placement", "placement constraint affinity antiAffinity onNodeLoss failoverDelay acceptDiskLoss"],
  ["Start and restart", "stopped restart lifetime readyPort readyCommand bootTimeout stopTimeout watchdog"],
  ["Liveness check", "livePort livePath liveCommand liveTimeout"],
  ["Limits", "cpuLimit diskIops diskBandwidth"],
  ["More", ""],
];
const INTERVAL_MS = 30_000;

async function readForm(values: FormValues, signal?: AbortSignal): Promise<FormReading> {
  const response = await fetch(`/api${VM_FORM_PATH}`, {
    method: "POST",
    headers: { authorization: `Bearer ${sessionKey()}` },
    body: JSON.stringify({ ...values, project: projectOfAddress() }),
    signal: signal ?? null,
  });
  if (response.ok) return (await response.json()) as FormReading;
  throw new BlixardError("INVALID_ARGUMENT", ((await response.json()) as { readonly message: string }).message);
}

export function CreatePage({ search }: { readonly search: string }) {
  const isAllowed = useMay()(VmService.method.createVm);
  return (
    <>
      <PageHeader title="Create a VM" />
      {isAllowed ? <CreateForm search={search} /> : <NotAllowed what="create VMs in this project" />}
    </>
  );
}

function CreateForm({ search }: { readonly search: string }) {
  const calls = useCalls();
  // A link chooses only what to start from. Otherwise, it could hide a key or a script in a closed group.
  const given = new URLSearchParams(search);
  const [values, setValues] = useState<FormValues>({
    image: given.get("image") ?? "",
    template: given.get("template") ?? "",
  });
  // An input shows its problem only when the user has left it.
  const [visited, setVisited] = useState<ReadonlySet<string> | "all">(new Set());
  const [failure, setFailure] = useState<BlixardError>();
  const [isSending, setSending] = useState(false);
  const form = useRef<HTMLFormElement>(null);
  const reading = usePolled((_calls, { signal }) => readForm(values, signal), {
    revision: JSON.stringify(values),
    intervalMs: INTERVAL_MS,
  });
  const suggestions = useSuggestions();

  async function submit(): Promise<void> {
    setVisited("all");
    const { request, problems } = await readForm(values);
    if (request === undefined) {
      const input = form.current?.elements.namedItem(Object.keys(problems)[0] ?? "");
      if (!(input instanceof HTMLElement)) return;
      input.closest("details")?.setAttribute("open", "");
      return input.focus();
    }
    const { vm } = await calls.vms.createVm({
      ...fromJson(CreateVmRequestSchema, request),
      operationId: crypto.randomUUID(),
    });
    navigate(vmPath(vm?.name ?? ""));
  }
  const onSubmit = (event: SubmitEvent): void => {
    event.preventDefault();
    if (isSending) return;
    setSending(true);
    setFailure(undefined);
    void submit()
      .catch((error: unknown) => setFailure(toFailure(error)))
      .finally(() => setSending(false));
  };

  function fields({ inputs, problems }: FormReading, names: string) {
    return (
      <div class="fields">
        {inputsOfGroup(inputs, names).map((input) => (
          <Field
            key={input.name}
            input={{ ...input, choices: [...(suggestions[input.name] ?? []), ...input.choices] }}
            value={values[input.name] ?? ""}
            problem={visited === "all" || visited.has(input.name) ? problems[input.name] : undefined}
            onChange={(value) => setValues((last) => ({ ...last, [input.name]: value }))}
            onLeave={() => visited !== "all" && values[input.name] && setVisited(new Set([...visited, input.name]))}
          />
        ))}
      </div>
    );
  }

  return (
    <>
      <Loaded of={reading}>
        {(read) => (
          <form ref={form} class="create" onSubmit={onSubmit}>
            <div>
              {groups.map(([title, names], index) =>
                index === 0 ? (
                  <Section key={title} title={title}>
                    {fields(read, names)}
                  </Section>
                ) : (
                  <details key={title}>
                    <summary>{title}</summary>
                    {fields(read, names)}
                  </details>
                ),
              )}
            </div>
            <Section title="The same as a command">
              <CommandLine>{read.command}</CommandLine>
              {read.problems[""] === undefined ? null : (
                <p class="problem" role="alert">
                  <Sentence text={read.problems[""]} />
                </p>
              )}
              {failure === undefined ? null : <Failure error={failure} />}
              <button type="submit" class="primary" aria-disabled={isSending}>
                {isSending ? "Creating…" : "Create"}
              </button>
            </Section>
          </form>
        )}
      </Loaded>
    </>
  );
}

function inputsOfGroup(inputs: readonly FormInput[], names: string): readonly FormInput[] {
  if (names !== "") return names.split(" ").flatMap((name) => inputs.filter((input) => input.name === name));
  const named = groups.flatMap((group) => group[1].split(" "));
  return inputs.filter(({ name }) => !named.includes(name));
}

/** Names that exist, by input. The form also works without them. */
function useSuggestions(): Readonly<Record<string, readonly string[]>> {
  const { value } = usePolled(
    async ({ images, objects }, call) => {
      const [all, networks] = await Promise.all([images.listImages({}, call), objects(networkKind).list({}, call)]);
      const namesOf = (areTemplates: boolean): readonly string[] =>
        all.images.filter((image) => isTemplate(image) === areTemplates).map(({ name }) => name);
      return {
        image: [...new Set([...namesOf(false), "demo"])],
        template: namesOf(true),
        network: networks.items.map(({ metadata }) => metadata.name),
      };
    },
    { intervalMs: INTERVAL_MS },
  );
  return value ?? {};
}

interface FieldProps {
  readonly input: FormInput;
  readonly value: string;
  readonly problem: string | undefined;
  readonly onChange: (value: string) => void;
  readonly onLeave: () => void;
}

function Field({ input, value, problem, onChange, onLeave }: FieldProps) {
  const { name, title, description, placeholder, control, choices } = input;
  const id = `input-${name}`;
  const common = { id, name, "aria-describedby": `${id}-help`, "aria-invalid": problem !== undefined, onBlur: onLeave };
  const onInput = ({ currentTarget }: { readonly currentTarget: { readonly value: string } }): void =>
    onChange(currentTarget.value);
  const text = {
    ...common,
    value,
    placeholder,
    spellcheck: false,
    autocomplete: "off",
    autocapitalize: "off",
    onInput,
  } as const;
  const controls = {
    text: () => <input {...text} list={choices.length > 0 ? `${id}-choices` : undefined} />,
    lines: () => <textarea {...text} rows={value.split("\n").length} />,
    document: () => <textarea {...text} rows={6} />,
    flag: () => (
      <input {...common} type="checkbox" checked={value !== ""} onChange={() => onChange(value === "" ? "yes" : "")} />
    ),
    choice: () => (
      <select {...common} value={value} onChange={onInput}>
        {["", ...choices].map((choice) => (
          <option key={choice} value={choice}>
            {choice || "Default"}
          </option>
        ))}
      </select>
    ),
  };
  return (
    <div class="field" data-control={control}>
      <label for={id}>{title}</label>
      {controls[control]()}
      {control === "text" && choices.length > 0 ? (
        <datalist id={`${id}-choices`}>
          {choices.map((choice) => (
            <option key={choice} value={choice} />
          ))}
        </datalist>
      ) : null}
      <p id={`${id}-help`} class={problem === undefined ? "muted small" : "problem small"}>
        <Sentence text={problem ?? `${description}${control === "lines" ? " One per line." : ""}`} />
      </p>
    </div>
  );
}
