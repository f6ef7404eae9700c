// What the node can ask for. A request is a list of words, of which the first is its name. It opens a stream, and a
// RESULT ends that: "done" with more words, or "error" with a number and the step that has failed.

#include "agent.h"

#include <signal.h>
#include <sys/timex.h>
#include <time.h>

#define FIRMWARE(name) "/sys/firmware/qemu_fw_cfg/by_name/opt/org.blixard/" name "/raw"

// status → BOOT_ID UNIX_MS TELEMETRY. The last word is "telemetry" or empty.
static void report_status(uint32_t stream, char **) {
  char boot_id[64];
  read_line(BOOT_ID, boot_id, sizeof boot_id);
  send_result(stream, WORDS("done", boot_id, decimal(now_ms(CLOCK_REALTIME)).text,
                            has_relayed_telemetry ? "telemetry" : ""));
}

// step-clock [-]MILLISECONDS. Unlike a time, a difference is still right if it arrives late.
static void step_clock(uint32_t stream, char **words) {
  bool is_back = *words[0] == '-';
  long step;
  if (!parse_number(words[0] + is_back, LONG_MAX, &step)) return send_error(stream, -EINVAL, "request");
  long result = set_clock(now_ms(CLOCK_REALTIME) + (is_back ? -step : step));
  if (result < 0) return send_error(stream, result, "clock");
  send_result(stream, WORDS("done"));
}

// adjust-clock [-]MILLISECONDS slew|step. A guest whose own NTP client keeps its time is left alone, or both would fight.
static void adjust_clock(uint32_t stream, char **words) {
  struct timex clock = {0};
  if (sys(adjtimex, &clock) != TIME_ERROR) return send_result(stream, WORDS("done"));
  if (equal(words[1], "step")) return step_clock(stream, words);
  bool is_back = *words[0] == '-';
  long slew;
  if (!parse_number(words[0] + is_back, INT_MAX / 1000, &slew)) return send_error(stream, -EINVAL, "request");
  clock = (struct timex){.modes = ADJ_OFFSET_SINGLESHOT, .offset = 1000 * (is_back ? -slew : slew)};
  long result = sys(adjtimex, &clock);
  if (result < 0) return send_error(stream, result, "clock");
  send_result(stream, WORDS("done"));
}

bool answer_readiness(uint32_t stream) {
  char path[PATH_MAX], marks[512], boot_id[64], traceparent[64], baggage[1026];
  if (*read_line(JOIN(path, settings.state, "/ready"), marks, sizeof marks) == 0) return false;
  send_result(stream, WORDS("done", read_line(BOOT_ID, boot_id, sizeof boot_id), decimal(now_ms(CLOCK_BOOTTIME)).text,
                            marks, read_line(FIRMWARE("traceparent"), traceparent, sizeof traceparent),
                            read_line(FIRMWARE("baggage"), baggage, sizeof baggage)));
  flush_port();
  int announced = open_file(JOIN(path, settings.state, "/announced"), O_WRONLY | O_CREAT);
  close_file(&announced);
  return true;
}

// await-ready → BOOT_ID UPTIME_MS MARKS TRACEPARENT BAGGAGE
static void await_readiness(uint32_t stream, char **) {
  if (!answer_readiness(stream)) add_stream(stream, AWAITING_READINESS);
}

// await-event → TYPE WORD…
static void await_event(uint32_t stream, char **) {
  add_stream(stream, AWAITING_EVENT);
}

// plan TELEMETRY_PORTS → WAIT_STATUS. Its input is a plan, which the guest follows from then on.
static void accept_plan(uint32_t stream, char **words) {
  if (guest == NULL) return send_error(stream, -ENOSYS, "request");
  listen_for_telemetry(words[0]);
  if (!fork_for_stream(stream, &(struct launch){.kind = WORKER, .has_wide_input = true})) return;
  // A stream that ends now must not leave a plan stored, and process 1 asleep.
  block_signals(SIGNAL_BIT(SIGTERM));
  if (read_plan(0) == NULL || !store_plan()) fail(-EINVAL, "plan");
  wake_guest();
  exit_with(0);
}

// programs → for each: NAME ID PHASE FAILURES WAIT_STATUS LACKED_MEMORY STARTED_MS ENDED_MS
static void list_programs(uint32_t stream, char **) {
  static const char *const phases[] = {"preparing", "starting", "ready", "waiting", "completed", "failed", "stopped"};
  if (guest == NULL) return send_error(stream, -ENOSYS, "request");
  char *payload = next_payload();
  size_t length = pack(payload, MAXIMUM_DATA, WORDS("done"));
  FOR_EACH_KEPT(kept)
    length += pack(payload + length, MAXIMUM_DATA - length,
                   WORDS(kept->name, kept->id, phases[kept->is_restarting ? STARTING : kept->phase],
                         decimal(kept->failures).text, decimal(kept->status).text, decimal(kept->lacked_memory).text,
                         decimal(kept->started_ms).text, decimal(kept->ended_ms).text));
  send_frame(RESULT, 0, stream, length);
}

// restart NAME: kills the program if it runs. It starts again at once, and that counts as no failure.
static void restart_program(uint32_t stream, char **words) {
  struct kept *kept = guest == NULL ? NULL : find_kept(words[0]);
  if (kept == NULL) return send_error(stream, -ENOENT, "program");
  int process = kept->process;
  if (process > 0) kept->is_restarting = true, sys(kill, process, SIGKILL);
  send_result(stream, WORDS("done"));
}

// accept: the stream becomes the next connection to a telemetry port.
static void await_connection(uint32_t stream, char **) {
  add_stream(stream, AWAITING_CONNECTION);
}

// hook NAME ARGUMENT… → WAIT_STATUS. Its standard input and output are one socket, which an SSH server needs.
static void serve_hook(uint32_t stream, char **words) {
  if (fork_for_stream(stream, &(struct launch){.kind = WORKER, .connection = SOCKET}))
    become_hook((const char *const *)words);
}

void power_off(const char *grace_seconds) {
  flush_port();
  if (guest == NULL) return (void)start_hook(WORDS("power-off", grace_seconds), true);
  // The seconds may have tenths.
  char text[32], *rest = JOIN(text, grace_seconds);
  long seconds, tenths = 0;
  bool has_grace = parse_number(split(&rest, '.'), INT_MAX, &seconds);
  parse_number(split(&rest, '.'), 9, &tenths);
  stop_guest(has_grace ? seconds * 1000 + tenths * 100 : -1);
}

// power-off GRACE_SECONDS
static void accept_power_off(uint32_t stream, char **words) {
  send_result(stream, WORDS("done"));
  power_off(words[0]);
}

static const struct {
  const char *name;
  // Further words are for later versions, unless the request says otherwise.
  size_t minimum_words;
  void (*handle)(uint32_t stream, char **words);
} requests[] = {
    {"status", 0, report_status},
    {"step-clock", 1, step_clock},
    {"adjust-clock", 2, adjust_clock},
    {"await-ready", 0, await_readiness},
    {"await-event", 0, await_event},
    {"plan", 1, accept_plan},
    {"programs", 0, list_programs},
    {"restart", 1, restart_program},
    {"accept", 0, await_connection},
    {"hook", 1, serve_hook},
    {"power-off", 1, accept_power_off},
    {"run", 6, run_command},
    {"file", 4, serve_file},
    {"probe", 2, probe_port},
    {"connect", 1, connect_to_port},
    {"figures", 0, report_figures},
    {"measure-disks", 0, measure_disks},
    {"freeze-file-systems", 1, freeze_file_systems},
    {"freeze", 0, freeze_programs},
    {"thaw", 0, thaw_programs},
    {"renew", 11, renew_identity},
};

static void answer(uint32_t stream, char **words, size_t count) {
  size_t index = 0;
  while (index < COUNT_OF(requests) && !equal(words[0], requests[index].name)) index++;
  if (index == COUNT_OF(requests)) send_error(stream, -ENOSYS, "request");
  else if (count - 1 < requests[index].minimum_words) send_error(stream, -EINVAL, "request");
  else requests[index].handle(stream, words + 1);
}

bool handle_request(uint32_t stream, char *payload, size_t length) {
  static char *words[MAXIMUM_WORDS + 1];
  if (length == 0 || payload[length - 1] != 0) return false;
  size_t count = 0;
  for (char *word = payload; word < payload + length; word += length_of(word) + 1) {
    if (count == MAXIMUM_WORDS) return false;
    words[count++] = word;
  }
  words[count] = NULL;

  // program NAME REQUEST…: the request is about this program instead of the first one.
  size_t skipped = count > 2 && equal(words[0], "program") ? 2 : 0;
  if (choose_program(skipped == 0 ? "" : words[1])) answer(stream, words + skipped, count - skipped);
  else send_error(stream, -ENOENT, "program");
  return true;
}
