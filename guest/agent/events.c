// What the node should tell the VM's users. An event is its type and further words, which protocol.md lists. A pipe keeps
// the guest's own events until the node asks, and the kernel's log keeps its kills for lack of memory.

#include "agent.h"

#include <sys/stat.h>
#include <unistd.h>

// A pipe never splits a write of this size. If the pipe is full, the event is lost.
enum { EVENT_BYTES = 256, MAXIMUM_EVENT_WORDS = 8 };

int event_sources[2] = {-1, -1};

static int open_pipe(void) {
  char path[PATH_MAX];
  sys(mknod, JOIN(path, settings.state, "/events"), S_IFIFO | 0600);
  return open_file(path, O_RDWR | O_NONBLOCK);
}

void open_events(void) {
  if (event_sources[0] >= 0) return;
  event_sources[0] = open_pipe();
  if (*settings.port == 0) sys(lseek, event_sources[1] = open_file("/dev/kmsg", O_RDONLY | O_NONBLOCK), 0, SEEK_END);
}

void send_event(const char *const *words) {
  char event[EVENT_BYTES] = "";
  int pipe = open_pipe();
  if (pack(event, sizeof event - 1, words) > 0) write_fully(pipe, event, sizeof event);
  close_file(&pipe);
}

static bool answer_memory_kill(uint32_t stream) {
  char record[8192];
  // EPIPE: the kernel has overwritten older records.
  for (long length; (length = sys(read, event_sources[1], record, sizeof record - 1)) > 0 || length == -EPIPE;) {
    record[length < 0 ? 0 : length] = 0;
    char *rest = record;
    split(&rest, ';');
    if (rest == NULL || (rest = after(rest, "Out of memory: Killed process ")) == NULL) continue;
    split(&rest, '(');
    send_result(stream, WORDS("done", "memory-kill", split(&rest, ')')));
    return true;
  }
  return false;
}

bool answer_event(uint32_t stream) {
  char event[EVENT_BYTES + 1] = "";
  const char *words[MAXIMUM_EVENT_WORDS + 2] = {"done"};
  if (sys(read, event_sources[0], event, EVENT_BYTES) <= 0) return answer_memory_kill(stream);
  char *word = event;
  for (int count = 1; count <= MAXIMUM_EVENT_WORDS && word < event + EVENT_BYTES && *word != 0; word += length_of(word) + 1)
    words[count++] = word;
  send_result(stream, words);
  return true;
}
