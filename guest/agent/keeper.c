// The keeper of one program of a container image: a process that starts the program, and starts it again by the rules of
// the plan. src/model/vm/program-rules.ts has their numbers and their reasons.

#include "agent.h"

#include <signal.h>
#include <sys/wait.h>

static struct kept *self;

const char *describe_status(int status) {
  static char text[64];
  if (WIFSIGNALED(status)) return JOIN(text, "was killed by signal ", decimal(WTERMSIG(status)).text);
  return JOIN(text, "ended with exit code ", decimal(WEXITSTATUS(status)).text);
}

const char *describe_time(long time_ms) {
  static char text[32];
  return time_ms % 1000 == 0 ? JOIN(text, decimal(time_ms / 1000).text, " s") : JOIN(text, decimal(time_ms).text, " ms");
}

void enter_phase(struct kept *kept, enum phase phase) {
  kept->phase = phase;
  wake_guest();
}

// Returns false if the program is asked to stop.
static bool pause_ms(long length_ms) {
  for (long end_ms = uptime_ms() + length_ms; self->deadline_ms == 0;)
    if (uptime_ms() >= end_ms) return true;
    else await_signals(SIGNAL_BIT(SIGTERM), end_ms - uptime_ms());
  return false;
}

// Another plan may have other rules for the same program. NULL: the present plan has replaced or removed it.
static plan_part find_own_part(const char *id) {
  for (plan_part part = load_plan(); part != NULL && (part = next_program(part)) != NULL;)
    if (equal((*part)[1], self->name) && equal((*part)[2], id)) return part;
  return NULL;
}

// The last delay of the table repeats.
static long choose_delay(plan_part part) {
  char **delays = find_record(part, "delays");
  for (long count = 1; delays != NULL && count < self->failures && delays[1] != NULL; count++) delays++;
  return number_at(delays, 0);
}

// Says whether the guest must end after this run, unless the program is on trial.
static bool ends_guest(plan_part part, bool restarts) {
  bool is_always_essential = find_record(part, "essential") != NULL;
  if (!is_always_essential && (find_record(part, "essential-at-boot") == NULL || guest->is_ready)) return false;
  if (restarts) return self->failures >= number_at(find_record(part, "maximum-failures"), 0);
  return is_always_essential || self->status != 0;
}

// Returns false if the program is asked to stop.
static bool await_restart(plan_part part) {
  enter_phase(self, WAITING);
  if (self->failures == 0) return say("the program ", describe_status(self->status), ", and starts again"), true;
  long delay_ms = choose_delay(part);
  say("the program ", describe_status(self->status), ", and starts again in ", describe_time(delay_ms));
  send_event(WORDS("restarting", self->name, decimal(self->status).text));
  return pause_ms(delay_ms);
}

// Returns the program's last phase.
static enum phase run_program(plan_part part, char *first_variable, bool has_root) {
  char id[sizeof self->id];
  JOIN(id, (*part)[2]);
  long trial_end_ms = has_root ? 0 : uptime_ms() + number_at(find_record(part, "trial"), 0);
  for (;; first_variable = NULL) {
    self->ready_ms = 0;
    has_root = has_root || run_steps(part, "activate");
    if (self->deadline_ms != 0 || (has_root && find_record(part, "stopped") != NULL)) return STOPPED;
    self->status = has_root ? supervise(self, part, first_variable) : GUEST_FAILED << 8;
    if (self->deadline_ms != 0) return STOPPED;
    // Process 1 gives the program a new keeper if a later plan has it again.
    if ((part = find_own_part(id)) == NULL) return *self->id = 0, STOPPED;
    if (self->is_restarting) {
      self->phase = STARTING;
      self->is_restarting = false;
      say("the program starts again, with the variables of its secrets");
      continue;
    }

    bool has_succeeded = self->status == 0;
    bool was_steady = has_root && self->ended_ms - self->started_ms >= number_at(find_record(part, "steady"), 0);
    bool restarts = find_record(part, has_succeeded ? "restart-after-success" : "restart-after-failure") != NULL;
    self->failures = (was_steady ? 0 : self->failures) + !(has_succeeded && (was_steady || !restarts));
    bool was_proven = self->ready_ms != 0 && self->ended_ms - self->ready_ms >= number_at(find_record(part, "trial"), 1);
    if (was_proven || (has_succeeded && was_steady)) trial_end_ms = 0;
    if (ends_guest(part, restarts) && uptime_ms() >= trial_end_ms) break;
    if (restarts && !await_restart(part)) return STOPPED;
    if (restarts) continue;

    say("the program ", describe_status(self->status));
    bool has_failed = !has_succeeded || ends_guest(part, false);
    if (has_failed && find_record(part, "runs-once") == NULL)
      send_event(WORDS("ended", self->name, decimal(self->status).text));
    if (!ends_guest(part, false)) return has_failed ? FAILED : COMPLETED;
    enter_phase(self, FAILED);
    if (pause_ms(trial_end_ms - uptime_ms()) && ends_guest(part, false)) break;
    return FAILED;
  }
  if (guest->deadline_ms == 0) guest->cause = self;
  stop_guest(-1);
  return FAILED;
}

// The standard outputs of the keeper, and so those of its program, become a pipe to a new process.
static int start_relay(void) {
  int ends[2] = {-1, -1};
  sys(pipe2, ends, O_CLOEXEC);
  int relay = sys(fork);
  sys(dup2, relay == 0 ? ends[0] : open_file("/dev/null", O_RDONLY), 0);
  for (int file = 1; relay > 0 && file <= 2; file++) sys(dup2, ends[1], file);
  sys(close_range, REPORT_FILE, ~0U);
  if (relay != 0) return relay;
  relay_output(self->name);
  exit_with(0);
}

void keep_program(struct kept *kept, plan_part plan, plan_part part, bool is_from_boot) {
  self = kept;
  // A deadline is set before its signal is sent. In this order, none is missed.
  block_signals(SIGNAL_BIT(SIGCHLD) | SIGNAL_BIT(SIGTERM) | SIGNAL_BIT(SIGPIPE));
  int relay = start_relay();
  char **first_variable = is_from_boot ? find_record(plan, "boot-variable") : NULL;
  enum phase last = run_program(part, first_variable == NULL ? NULL : *first_variable, is_from_boot);
  sys(close_range, 1, ~0U);
  // When the node sees that a program has ended, the log has all its output.
  if (relay > 0) sys(wait4, relay);
  enter_phase(self, last);
  exit_with(0);
}
