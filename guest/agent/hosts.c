// Keeps the guest's own name in its /etc/hosts. Name servers may not know that name, or may give it to another machine.

#include "agent.h"

#define MARK " # Blixard keeps this line up to date."

enum { MAXIMUM_HOSTS_BYTES = 1024 * 1024, MAXIMUM_LINE_BYTES = 512 };

static bool is_own(const char *line, size_t length) {
  return length >= sizeof MARK && equal(line + length - (sizeof MARK - 1), MARK);
}

bool write_own_name(int file, const char *name, const char *address, const char *domain) {
  static char text[MAXIMUM_LINE_BYTES + MAXIMUM_HOSTS_BYTES];
  char earlier_address[16] = "127.0.1.1", *others = text + MAXIMUM_LINE_BYTES, *end = others;
  long size = sys(pread64, file, others, MAXIMUM_HOSTS_BYTES, 0);
  if (size < 0 || size == MAXIMUM_HOSTS_BYTES) return false;
  others[size] = 0;
  for (char *lines = others; lines != NULL && *lines != 0;) {
    char *line = split(&lines, '\n');
    size_t length = length_of(line);
    if (is_own(line, length)) {
      JOIN(earlier_address, split(&line, ' '));
      continue;
    }
    copy(end, line, length);
    end += length;
    *end++ = '\n';
  }

  char own[MAXIMUM_LINE_BYTES], labels[256], *own_domain = JOIN(labels, name);
  const char *host = split(&own_domain, '.');
  if (own_domain != NULL) domain = own_domain;
  if (*address == 0) address = earlier_address;
  // This line comes first, so it would cut programs off from servers that listen on the loopback.
  if (equal(host, "localhost")) address = "127.0.0.1";
  // `hostname -f` prints the first name of the first line that matches.
  if (*domain == 0) JOIN(own, address, " ", host, MARK "\n");
  else JOIN(own, address, " ", host, ".", domain, " ", host, MARK "\n");
  char *start = others - length_of(own);
  copy(start, own, others - start);
  return sys(pwrite64, file, start, end - start, 0) == end - start && sys(ftruncate, file, end - start) == 0;
}
