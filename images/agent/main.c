// Blixard's agent in a guest.
//
//   blixard-agent serve NAME=VALUE…       serves the node; agent.h describes the settings
//
// Guests need five more things that their shell cannot do:
//
//   blixard-agent grow DIRECTORY DEVICE   grows the ext4 file system that is mounted there to the size of its device
//   blixard-agent attributes FROM TO [all]
//                                         copies the extended attributes of a file, with `all` also of those below it
//   blixard-agent run FILE PROGRAM ARG…   runs the program in a new session, and writes its wait status to the file. A
//                                         shell would ignore SIGINT in it, and confuse `exit 137` with SIGKILL
//   blixard-agent enter ROOT DIRECTORY USER SECRETS NAME=VALUE… PROGRAM ARG…
//                                         becomes a program of a container image, with its user's groups
//   blixard-agent name FILE NAME ADDRESS DOMAIN
//                                         writes the guest's own line of /etc/hosts, as it does in a clone

#include "agent.h"

#include <signal.h>
#include <sys/signalfd.h>

enum { USAGE = 2, CANNOT_RUN = 126 };

struct settings settings = {"", "", "", "", "", "", ""};

static bool parse_settings(char **words) {
  const struct {
    const char *prefix, **value;
  } known[] = {
      {"port=", &settings.port},       {"state=", &settings.state},     {"root=", &settings.root},
      {"groups=", &settings.groups},   {"busybox=", &settings.busybox}, {"telemetry=", &settings.telemetry},
      {"renewal=", &settings.renewal},
  };
  for (; *words != NULL; words++) {
    size_t index = 0;
    while (index < COUNT_OF(known) && after(*words, known[index].prefix) == NULL) index++;
    if (index == COUNT_OF(known)) return false;
    *known[index].value = after(*words, known[index].prefix);
  }
  return *settings.state != 0;
}

// Programs inherit which signals are ignored.
static void reset_signals(void) {
  static const long default_action[4];
  for (int signal = 1; signal < NSIG; signal++) sys(rt_sigaction, signal, default_action, NULL, sizeof(uint64_t));
}

// Returns a descriptor that is readable when a child has ended.
static int watch_children(void) {
  uint64_t child = 1 << (SIGCHLD - 1), blocked = child | 1 << (SIGPIPE - 1);
  sys(rt_sigprocmask, SIG_SETMASK, &blocked, NULL, sizeof blocked);
  return sys(signalfd4, -1, &child, sizeof child, SFD_NONBLOCK | SFD_CLOEXEC);
}

static int serve(void) {
  reset_signals();
  sys(umask, 022);
  listen_for_telemetry();
  int children = watch_children();
  if (children < 0) return 1;
  // A machine without the port needs no agent.
  if (!open_port()) return 0;
  char path[PATH_MAX];
  if (sys(access, JOIN(path, settings.state, "/ready"), F_OK) != 0) start_hook(WORDS("await-ready"), false);
  for (;;) {
    struct pollfd watched[] = {watch_port(), {children, POLLIN, 0}};
    poll_streams(watched, COUNT_OF(watched));
    if (watched[1].revents != 0) {
      struct signalfd_siginfo signal;
      sys(read, children, &signal, sizeof signal);
      reap_children();
    }
    if ((watched[0].revents & ~POLLOUT) != 0) read_port();
    flush_port();
  }
}

static int run_and_record(const char *status_file, char **command, char **environment) {
  long child = sys(fork);
  if (child == 0) {
    reset_signals();
    sys(setsid);
    sys(execve, command[0], command, environment);
    return CANNOT_RUN;
  }
  int status;
  if (child < 0 || sys(wait4, child, &status) != child) return CANNOT_RUN;
  struct digits digits = decimal(status);
  return write_fully(open_file(status_file, O_WRONLY | O_CREAT | O_TRUNC), digits.text, length_of(digits.text)) != 0;
}

int dispatch(long count, char **arguments, char **environment) {
  const char *verb = count < 2 ? "" : arguments[1];
  if (equal(verb, "serve") && parse_settings(arguments + 2)) return serve();
  if (equal(verb, "grow") && count == 4) return !grow_file_system(arguments[2], arguments[3]);
  if (equal(verb, "attributes") && (count == 4 || count == 5))
    return !copy_attributes(arguments[2], arguments[3], count == 5);
  if (equal(verb, "run") && count >= 4) return run_and_record(arguments[2], arguments + 3, environment);
  if (equal(verb, "enter") && count >= 7)
    enter_image(arguments[2], arguments[3], arguments[4], arguments[5], arguments + 6);
  if (equal(verb, "name") && count == 6)
    return !write_own_name(open_file(arguments[2], O_RDWR), arguments[3], arguments[4], arguments[5]);
  static const char usage[] = "This is the guest agent of Blixard. The guest starts it when it boots.\n";
  write_fully(2, usage, sizeof usage - 1);
  return USAGE;
}
