// The file systems on the guest's disks: measures, freezes and grows them.

#include "agent.h"

#include <linux/fs.h>
#include <sys/statfs.h>
#include <time.h>

// The same in all kernels, but not in all of their headers.
#define EXT4_IOC_RESIZE_FS _IOW('f', 16, uint64_t)

enum { MAXIMUM_MOUNTS = 64, MAXIMUM_REPORTED = 16, MAXIMUM_REPORTED_PATH = 256 };
// The page of SCSI with the serial number has a header.
enum { SERIAL_OFFSET = 4 };

struct mount {
  const char *device, *path, *type;
};

char *unescape(char *text) {
  char *to = text;
  for (const char *from = text; *from != 0; from++) {
    bool is_escape = from[0] == '\\' && from[1] != 0 && from[2] != 0 && from[3] != 0;
    *to++ = is_escape ? (from[1] - '0') << 6 | (from[2] - '0') << 3 | (from[3] - '0') : *from;
    if (is_escape) from += 3;
  }
  if (*to != 0) *to = 0;
  return text;
}

// The first mount of each device that can be written. With a program's root, they are those that it sees, with its paths.
// The texts are valid until the next call.
static size_t list_mounts(struct mount mounts[static MAXIMUM_MOUNTS], const char *root) {
  static char table[128 * 1024];
  size_t count = 0;
  read_text("/proc/self/mounts", table, sizeof table);
  for (char *lines = table; lines != NULL && count < MAXIMUM_MOUNTS;) {
    char *fields = split(&lines, '\n');
    struct mount *mount = &mounts[count];
    mount->device = split(&fields, ' ');
    mount->path = unescape(split(&fields, ' '));
    mount->type = split(&fields, ' ');
    // A program serves a FUSE file system, and may never answer.
    if (!after(mount->device, "/dev/") || after(mount->type, "fuse")) continue;
    if (*root != 0) mount->path = equal(mount->path, ROOT_DISK) ? "/" : after(mount->path, root);
    if (*root != 0 ? mount->path == NULL : !after(split(&fields, ' '), "rw")) continue;
    size_t first = 0;
    while (!equal(mounts[first].device, mount->device)) first++;
    if (first == count) count++;
  }
  return count;
}

// figures → UNIX_MS LOADAVG MEMINFO NET_DEV, and for each file system: DEVICE PATH TYPE TOTAL FREE AVAILABLE
// One more word follows, with "INODES/FREE_INODES " for each of them. An image keeps its agent and may run on a node of
// any release, so readers must cope both with and without it.
void report_figures(uint32_t stream, char **) {
  char load[64], memory[256], network[2048], *payload = next_payload();
  read_text("/proc/loadavg", load, sizeof load);
  read_text("/proc/meminfo", memory, sizeof memory);
  read_text("/proc/net/dev", network, sizeof network);
  struct digits time = decimal(now_ms(CLOCK_REALTIME));
  size_t length = pack(payload, MAXIMUM_DATA, WORDS("done", time.text, load, memory, network));

  struct mount mounts[MAXIMUM_MOUNTS];
  size_t count = list_mounts(mounts, settings.root), reported = 0;
  char inodes[MAXIMUM_REPORTED * 2 * sizeof(struct digits) + 1] = "";
  for (struct mount *mount = mounts; mount < mounts + count && reported < MAXIMUM_REPORTED; mount++) {
    struct statfs space;
    char path[PATH_MAX];
    const char *place = equal(mount->path, "/") && *settings.root != 0 ? ROOT_DISK : JOIN(path, settings.root, mount->path);
    if (length_of(mount->path) > MAXIMUM_REPORTED_PATH || sys(statfs, place, &space) != 0) continue;
    length += pack(payload + length, MAXIMUM_DATA - length,
                   WORDS(mount->device, mount->path, mount->type,
                         decimal(space.f_blocks * space.f_frsize).text, decimal(space.f_bfree * space.f_frsize).text,
                         decimal(space.f_bavail * space.f_frsize).text));
    size_t known = length_of(inodes);
    join(inodes + known, sizeof inodes - known,
         WORDS(decimal(space.f_files).text, "/", decimal(space.f_ffree).text, " "));
    reported++;
  }
  length += pack(payload + length, MAXIMUM_DATA - length, WORDS(inodes));
  send_frame(RESULT, 0, stream, length);
}

// measure-disks → for each file system on a whole SCSI disk: SERIAL USED_BYTES USED_INODES
// Unlike `figures`, it finds a volume behind a link, and in the root of any program.
void measure_disks(uint32_t stream, char **) {
  char *payload = next_payload();
  size_t length = pack(payload, MAXIMUM_DATA, WORDS("done"));
  struct mount mounts[MAXIMUM_MOUNTS];
  size_t count = list_mounts(mounts, "");
  for (struct mount *mount = mounts; mount < mounts + count; mount++) {
    char path[PATH_MAX], page[64];
    struct statfs space;
    JOIN(path, "/sys/block/", after(mount->device, "/dev/"), "/device/vpd_pg80");
    if (read_text(path, page, sizeof page) <= SERIAL_OFFSET || sys(statfs, mount->path, &space) != 0) continue;
    length += pack(payload + length, MAXIMUM_DATA - length,
                   WORDS(page + SERIAL_OFFSET, decimal((space.f_blocks - space.f_bfree) * space.f_frsize).text,
                         decimal(space.f_files - space.f_ffree).text));
  }
  send_frame(RESULT, 0, stream, length);
}

// freeze-file-systems TIMEOUT_MS → WAIT_STATUS
// The stream has started when they are frozen. They are thawed when its input ends, also because the session or the
// agent has ended. The status is 0 if that was in time.
void freeze_file_systems(uint32_t stream, char **words) {
  long timeout_ms;
  if (!parse_number(words[0], INT_MAX, &timeout_ms)) return send_error(stream, -EINVAL, "request");
  if (!fork_for_stream(stream, &(struct launch){.kind = WORKER, .stays_with_agent = true})) return;
  block_signals(~0UL);

  struct mount mounts[MAXIMUM_MOUNTS];
  int frozen[MAXIMUM_MOUNTS];
  size_t frozen_count = 0;
  long result = 0;
  // The last first, because it may be in a file on an earlier one.
  for (size_t left = list_mounts(mounts, ""); left > 0 && result == 0; left--) {
    int file = open_file(mounts[left - 1].path, O_RDONLY);
    result = file < 0 ? file : sys(ioctl, file, FIFREEZE);
    if (result == 0) frozen[frozen_count++] = file;
    // Such as FAT, which firmware needs.
    if (result == -EOPNOTSUPP) result = MINIMUM(0, sys(syncfs, file));
  }
  bool is_in_time = false;
  if (result == 0) {
    sys(close, REPORT_FILE);
    is_in_time = sys(poll, &((struct pollfd){0, POLLIN, 0}), 1, timeout_ms) > 0;
  }
  // It fails if another program has thawed it.
  while (frozen_count > 0) is_in_time &= sys(ioctl, frozen[--frozen_count], FITHAW) == 0;
  or_fail(result, "freeze");
  exit_with(!is_in_time);
}

// The kernel also refuses a damaged file system that has its size already, and statfs does not show that size.
// Source of the offsets: the kernel's documentation of ext4.
static uint64_t read_block_count(int device) {
  uint32_t superblock[256];
  sys(pread64, device, superblock, sizeof superblock, 1024);
  return (uint64_t)superblock[0x150 / 4] << 32 | superblock[0x4 / 4];
}

static long grow(int directory, int device) {
  struct statfs space;
  long bytes = sys(lseek, device, 0, SEEK_END), result = bytes < 0 ? bytes : sys(fstatfs, directory, &space);
  if (result < 0) return result;
  uint64_t count = bytes / space.f_bsize;
  return count <= read_block_count(device) ? 0 : sys(ioctl, directory, EXT4_IOC_RESIZE_FS, &count);
}

const char *grow_file_system(const char *directory, const char *device) {
  static char other[64];
  int folder = open_file(directory, O_RDONLY), disk = open_file(device, O_RDONLY);
  long result = grow(folder, disk);
  close_file(&folder), close_file(&disk);
  if (result == -EPERM) return "it has errors, which e2fsck must repair";
  if (result == -EROFS) return "it is read-only";
  return result == 0 ? NULL : JOIN(other, "the kernel reports error ", decimal(-result).text, ", and dmesg may say why");
}
