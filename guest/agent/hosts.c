// Keeps the guest's own name in its /etc/hosts. Name servers may not know that name, or may give it to another machine.

#include "steps.h"

#include <sys/utsname.h>

#define MARK " # Blixard keeps this line up to date."
#define EXTRA_MARK " # Blixard adds this extra host."

enum { MAXIMUM_HOSTS_BYTES = 1024 * 1024, MAXIMUM_LINE_BYTES = 512 };

static bool ends_with(const char *line, const char *mark) {
  return length_of(line) > length_of(mark) && equal(line + length_of(line) - length_of(mark), mark);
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
    if (ends_with(line, MARK)) {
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

static struct utsname system;

bool refresh_own_name(const char *path) {
  char text[MAXIMUM_LINE_BYTES], *rest = read_line("/run/address", text, sizeof text), *address = split(&rest, ' ');
  sys(uname, &system);
  return write_own_name(open_file(path, O_RDWR), system.nodename, address, split(&rest, ' '));
}

// The file keeps its inode, which the roots of further programs have mounted.
static void rewrite(const char *path, const char *text) {
  int file = must(sys(open, path, O_WRONLY | O_CREAT, 0644));
  must(write_fully(file, text, length_of(text)));
  must(sys(ftruncate, file, length_of(text)));
}

// The image has the name of the machine that built it, and the disk may be a copy of another VM's.
void write_names(char **words) {
  static char before[MAXIMUM_HOSTS_BYTES], text[MAXIMUM_HOSTS_BYTES];
  char hosts_path[PATH_MAX], name_path[PATH_MAX], *end = text;
  make_path(target, S_IFDIR);
  for (const char *const *path = WORDS(JOIN(hosts_path, target, "/hosts"), JOIN(name_path, target, "/hostname")); *path; path++)
    if (sys(readlink, *path, text, 1) > 0) sys(unlink, *path);
#define APPEND(...) end += length_of(join(end, text + sizeof text - end, WORDS(__VA_ARGS__)))
  bool has_localhost = false;
  if (read_text(hosts_path, before, sizeof before) == sizeof before - 1) must(-EFBIG);
  for (char *lines = before; lines != NULL && *lines != 0;) {
    char *line = split(&lines, '\n');
    if (ends_with(line, EXTRA_MARK)) continue;
    APPEND(line, "\n");
    for (char *at = line; after(line, "127.") && *at != 0; at++) has_localhost |= after(at, "localhost") != NULL;
  }
  if (!has_localhost) APPEND("127.0.0.1 localhost\n::1 localhost\n");
  for (char **host = words + 2; *host != NULL; host++) APPEND(*host, EXTRA_MARK "\n");
  rewrite(hosts_path, text);
  if (!equal(words[1], "own")) return;
  refresh_own_name(hosts_path);
  rewrite(name_path, JOIN(text, system.nodename, "\n"));
}
