// What the node should tell the VM's users: that the kernel has killed a process for lack of memory, that a program
// was started again, or that the root cannot grow. The kernel's log keeps these until the node asks.

#include "agent.h"

#include <unistd.h>

int kernel_log = -1;

void open_kernel_log(void) {
  kernel_log = open_file("/dev/kmsg", O_RDONLY | O_NONBLOCK);
  sys(lseek, kernel_log, 0, SEEK_END);
}

bool answer_notice(uint32_t stream) {
  char record[8192];
  // EPIPE: the kernel has overwritten older records.
  for (long length; (length = sys(read, kernel_log, record, sizeof record - 1)) > 0 || length == -EPIPE;) {
    record[length < 0 ? 0 : length] = 0;
    char *rest = record;
    split(&rest, ';');
    char *message = split(&rest, '\n');
    if (after(message, "Out of memory: Killed process ") == NULL && after(message, "blixard: ") == NULL) continue;
    send_result(stream, WORDS("done", message));
    return true;
  }
  return false;
}

void send_event(const char *const *words) {
  char line[256];
  write_text("/dev/kmsg", JOIN(line, "<6>blixard: ", words[0], " ", words[1], "\n"));
}
