// Blixard's agent in a guest.
//
//   blixard-agent serve NAME=VALUE…       serves the node; agent.h describes the settings
//   blixard-agent boot NAME=VALUE…        becomes process 1 of a guest with a container image, and carries out its plan
//
// Guests need more things that their shell cannot do:
//
//   blixard-agent steps                   carries out the steps on its standard input; see steps.h
//   blixard-agent enter USER COMMAND…     runs the command beside the main program. The user may be empty
//   blixard-agent init COMMAND…           stays in front of the command, as process 1
//   blixard-agent name FILE [NAME ADDRESS DOMAIN]
//                                         writes the guest's own line of /etc/hosts, as it does in a clone

#include "agent.h"

#include <signal.h>
#include <sys/signalfd.h>

enum { USAGE = 2, MAXIMUM_STEPS_BYTES = 16 * 1024 * 1024 };

struct settings settings = {"", "/run/agent", "", "", "", "", "", "", ""};

static bool parse_settings(char **words) {
  const struct {
    const char *prefix, **value;
  } known[] = {
      {"port=", &settings.port},       {"state=", &settings.state},     {"root=", &settings.root},
      {"groups=", &settings.groups},   {"busybox=", &settings.busybox}, {"telemetry=", &settings.telemetry},
      {"renewal=", &settings.renewal}, {"plan=", &settings.plan},       {"marks=", &settings.marks},
  };
  for (; *words != NULL; words++) {
    size_t index = 0;
    while (index < COUNT_OF(known) && after(*words, known[index].prefix) == NULL) index++;
    if (index == COUNT_OF(known)) return false;
    *known[index].value = after(*words, known[index].prefix);
  }
  return true;
}

// Returns a descriptor that is readable when a child has ended.
static int watch_children(void) {
  uint64_t child = SIGNAL_BIT(SIGCHLD);
  block_signals(child | SIGNAL_BIT(SIGPIPE));
  return sys(signalfd4, -1, &child, sizeof child, SFD_NONBLOCK | SFD_CLOEXEC);
}

int serve(void) {
  reset_signals();
  sys(umask, 022);
  if (guest == NULL) listen_for_telemetry(settings.telemetry);
  open_events();
  int children = watch_children();
  if (children < 0) return 1;
  // A machine without the port needs no agent.
  if (!open_port()) return 0;
  char path[PATH_MAX];
  if (guest == NULL && sys(access, JOIN(path, settings.state, "/ready"), F_OK) != 0) start_hook(WORDS("await-ready"), false);
  for (;;) {
    struct pollfd watched[] = {watch_port(), {children, POLLIN, 0}};
    poll_streams(watched, COUNT_OF(watched));
    if (watched[1].revents != 0) {
      struct signalfd_siginfo signal;
      sys(read, children, &signal, sizeof signal);
      reap_children();
      note_readiness();
    }
    if ((watched[0].revents & ~POLLOUT) != 0) read_port();
    flush_port();
  }
}

static _Noreturn void enter(char **words, char **environment) {
  settings.busybox = "/run/blixard/busybox";
  if (!choose_program(MAIN_PROGRAM)) exit_with(USAGE);
  enter_program(words[0], words + 1, environment);
}

int dispatch(long count, char **arguments, char **environment) {
  const char *verb = count < 2 ? "" : arguments[1];
  if (equal(verb, "serve") && parse_settings(arguments + 2)) return serve();
  // It ends all other processes, and powers off.
  if (equal(verb, "boot") && sys(getpid) == 1 && parse_settings(arguments + 2)) boot_guest();
  if (equal(verb, "enter") && count >= 4) enter(arguments + 2, environment);
  if (equal(verb, "init") && count >= 3) become_init(arguments + 2, environment);
  if (equal(verb, "name") && count == 6)
    return !write_own_name(open_file(arguments[2], O_RDWR), arguments[3], arguments[4], arguments[5]);
  if (equal(verb, "name") && count == 3) return !refresh_own_name(arguments[2]);
  char *steps = equal(verb, "steps") ? allocate(MAXIMUM_STEPS_BYTES + 1) : NULL;
  if (steps != NULL) return perform_steps(steps, read_fully(0, steps, MAXIMUM_STEPS_BYTES)), 0;
  static const char usage[] = "This is the guest agent of Blixard. The guest starts it when it boots.\n";
  write_fully(2, usage, sizeof usage - 1);
  return USAGE;
}
