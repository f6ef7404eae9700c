// Steps prepare the roots of programs, and do the work of short-lived guests. src/runtime/guest/root-steps.ts describes each.
// They run in a process of their own, which ends at the first failure. So they may block, and they free no memory.
#pragma once

#include "agent.h"

#include <sys/mount.h>
#include <sys/stat.h>

// The root that the steps are about, and where the first word of the present step leads in it.
extern char root[PATH_MAX], target[PATH_MAX];
typedef void step(char **words);
step mount_root, mount_new, mount_bind, fill_from_image, share_file, add_account, mount_files, mount_secret;
step remove_placeholders, grow_disk, mount_volume, forbid_hiding, keep_folder, carry_folder, write_names, serve_names;

// --- steps.c. The first two end the process with one sentence on the standard error.

_Noreturn void refuse(const char *const *parts);
long must(long result);
// An empty text gives the default.
long octal_or(const char *text, long otherwise);
// Runs a program of BusyBox. Returns NULL, or the reason of its failure.
const char *run_tool(const char *const *words);
void run_or_refuse(const char *const *words);

// --- paths.c

// Writes where the path leads if `base` is the root. Parts may be missing. Returns whether the way passes `place`.
bool follow(const char *base, const char *path, char found[static PATH_MAX], const char *place);
#define RESOLVE(name, base, path) char name[PATH_MAX]; follow(base, path, name, "")
bool is_within(const char *path, const char *folder);
bool is_system_path(const char *path_in_root);
// All zeros: there is no such file.
struct statx facts_of(const char *path);
#define exists(path) (facts_of(path).stx_mode != 0)
#define is_folder(path) S_ISDIR(facts_of(path).stx_mode)
#define is_mount(path) ((facts_of(path).stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0)
bool is_same_device(const char *one, const char *other);
#define is_same_file(one, other) (is_same_device(one, other) && facts_of(one).stx_ino == facts_of(other).stx_ino)
// It stops at two. Negative: this is not a folder.
long count_entries(const char *folder);
// Creates what is missing of it, also on a read-only mount. The type is S_IFDIR or S_IFREG.
void make_path(const char *path, int type);
int clone_mount(const char *path, bool is_read_only);
// Mounts it at the target.
void bind_mount(const char *source, bool is_read_only);
void remove_mount(const char *path);
void walk(const char *path, void (*visit)(const char *path, const struct stat *facts));
void remove_tree(const char *path);
// Both also copy extended attributes. The second replaces `to`. `failure` begins its message.
void copy_owner(const char *from, const char *to);
void copy_tree(const char *from, const char *to, const char *failure);

// --- roots.c

struct user find_owner(void);
bool is_on_mounted_files(const char *path);
// A path for the root without its mounts.
const char *bare_root(void);
void report_new_data(void);
// The files of `from`, which is UID:GID or empty for all, go to the program's user, or for root to the owner of `model`.
void give_files(const char *folder, const char *from, const char *model);
