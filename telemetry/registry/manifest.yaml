# The registry of every metric, span, event and attribute that Blixard emits, in
# Weaver's format (v1 `groups`, as the upstream semantic conventions use it: the
# released form; `definition/2` is still alpha).
#
#   blixard/        our own signals, a file for each subsystem
#   opentelemetry/  what the upstream conventions (1.45.0) name and we emit under that name
#
# To add a signal: declare it in its subsystem's file, run `npm run generate`, then
# import its descriptor from `#gen/telemetry/…`. Declare only what is emitted; the
# generator refuses names that break the rules (scripts/generate/registry-check.ts).
#
# Annotations that only Blixard reads, all under `annotations.blixard`:
#   span_name  the span's name, or its fallback for protocol spans
#   severity   debug, info, warn or error: severity of an event's log record
#   buckets    upper bounds of a histogram's explicit buckets
#   per_vm     true: this metric may carry attributes that name one VM
#   per_vm_attribute  true (on an attribute): it names one VM
#   omits      attributes that upstream has on a signal and we have not, with the reasons
#   specified_by  (on an attribute of upstream's) who names it, if not the conventions
schema_url: https://blixard.example/schemas/0.2.0
description: Signals of Blixard, which runs microVMs and shows why everything is in the state it is in.
stability: development
