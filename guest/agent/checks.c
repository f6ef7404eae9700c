// The ready check and the live check of a program of a container image. Each is a process that the supervisor kills when
// the program ends. src/model/vm/ready-schedule.ts decides their times.

#include "agent.h"

#include <signal.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

enum { LOOK_FOR_LISTENER_MS = 100, TIMED_OUT = 128 + SIGKILL };

// The last run of a check has written this line.
static char last_line[1000];

static void read_last_line(int output) {
  char tail[sizeof last_line] = "";
  long size = sys(lseek, output, 0, SEEK_END), length = MINIMUM(size, (long)sizeof tail - 1);
  sys(pread64, output, tail, length, size - length);
  for (char *at = tail; *at != 0; at++)
    if (*at == '\r') *at = '\n';
  *last_line = 0;
  for (char *rest = tail, *line; rest != NULL;)
    if (*(line = split(&rest, '\n')) != 0) JOIN(last_line, line);
}

// The words are TIMEOUT_MS COMMAND…. Returns the exit code, as a shell would.
static int run_check(char **words) {
  int output = sys(memfd_create, "check", MFD_CLOEXEC), status = GUEST_FAILED << 8;
  join_processes();
  int child = program.is_joined ? sys(fork) : -1;
  if (child == 0) {
    for (int file = 1; file <= 2; file++) sys(dup2, output, file);
    become_command(words + 1, NULL);
  }
  leave_processes();
  long end_ms = uptime_ms() + number_at(words, 0);
  bool is_late = false;
  while (child > 0 && sys(wait4, child, &status, is_late ? 0 : WNOHANG) == 0)
    if ((is_late = uptime_ms() >= end_ms)) sys(kill, -child, SIGKILL), sys(kill, child, SIGKILL);
    else await_signals(SIGNAL_BIT(SIGCHLD), end_ms - uptime_ms());
  read_last_line(output);
  close_file(&output);
  if (is_late) JOIN(last_line, "it was killed after its timeout of ", describe_time(number_at(words, 0)));
  return is_late ? TIMED_OUT : WIFSIGNALED(status) ? 128 + WTERMSIG(status) : WEXITSTATUS(status);
}

// Returns whether a TCP socket listens beyond the loopback, at one of these ports, or at any if there are none.
// A line is "NUMBER: ADDRESS:PORT ADDRESS:PORT STATE …". Source: proc_net_tcp in the kernel's documentation.
static bool has_listener(const char *path, char **ports) {
  // The sockets that listen come first.
  static char table[32 * 1024];
  read_text(path, table, sizeof table);
  for (char *lines = table; lines != NULL;) {
    char *fields = split(&lines, '\n');
    split(&fields, ':');
    char *address = split(&fields, ':'), *port = split(&fields, ' ');
    split(&fields, ' ');
    size_t length = length_of(address);
    if (!equal(split(&fields, ' '), "0A") || length < 2) continue;
    if (equal(address + length - 2, "7F") || equal(address, " 00000000000000000000000001000000")) continue;
    bool is_wanted = *ports == NULL;
    for (int index = 0; ports[index] != NULL; index++) is_wanted |= (long)find_number(port, "", 16) == number_at(ports, index);
    if (is_wanted) return true;
  }
  return false;
}

// The node reads this file while the guest is not ready. The log shows each new reason.
static void report_failure(const struct kept *kept, const char *subject, int code) {
  static char reason[sizeof last_line];
  char path[PATH_MAX], text[sizeof last_line + 64];
  const char *name = equal(kept->name, MAIN_PROGRAM) ? "" : kept->name;
  create_text(JOIN(path, settings.state, "/check-failure"),
              JOIN(text, decimal(code).text, *name == 0 ? " " : " program ", name, *name == 0 ? "" : ": ", last_line));
  if (!equal(reason, last_line)) say(subject, " fails: ", JOIN(reason, last_line));
}

// A schedule is DELAY_MS LISTENER_WAIT_MS PATIENCE_MS, and then pairs of UNTIL_MS PAUSE_MS, of which the last one repeats.
void check_readiness(struct kept *kept, plan_part part) {
  char path[PATH_MAX], **check = find_record(part, "ready-check"), **ports = find_record(part, "ports");
  bool has_new_data = sys(access, JOIN(path, program.folder, "/has-new-data"), F_OK) == 0;
  char **schedule = find_record(part, has_new_data ? "schedule-with-new-data" : "schedule"), **pauses = schedule + 3;
  long patience_ms = number_at(schedule, 2) ?: LONG_MAX;
  bool has_failed = false;
  for (long pause_ms = number_at(schedule, 0);;) {
    sleep_ms(pause_ms);
    pause_ms = LOOK_FOR_LISTENER_MS;
    if (uptime_ms() - kept->started_ms < number_at(schedule, 1) && !has_listener("/proc/net/tcp", ports) &&
        !has_listener("/proc/net/tcp6", ports))
      continue;
    int code = check == NULL ? 0 : run_check(check + 1);
    if (code == 0) break;
    report_failure(kept, *check, code);
    has_failed = true;
    long age_ms = uptime_ms() - kept->started_ms;
    if (age_ms >= patience_ms) {
      say(*check, " is given up");
      guest->is_unchecked = true;
      break;
    }
    while (pauses[2] != NULL && age_ms >= number_at(pauses, 0)) pauses += 2;
    pause_ms = MINIMUM(number_at(pauses, 1), patience_ms - age_ms);
  }
  sys(unlink, path);
  if (has_failed) sys(unlink, JOIN(path, settings.state, "/check-failure"));
  kept->ready_ms = uptime_ms();
  enter_phase(kept, READY);
}

// The words are FIRST_PATIENCE_MS PAUSE_MS TIMEOUT_MS COMMAND…. After a success, the timeout is also the patience.
void check_liveness(struct kept *kept, plan_part part) {
  char **words = find_record(part, "live-check");
  for (long end_ms = uptime_ms() + number_at(words, 0);;) {
    sleep_ms(number_at(words, 1));
    if (run_check(words + 2) == 0) end_ms = uptime_ms() + number_at(words, 2);
    else if (uptime_ms() >= end_ms) break;
  }
  if (kept->deadline_ms != 0) return;
  say("the live command keeps failing, so the program is killed");
  sys(kill, kept->process, SIGKILL);
}
