/** Settings for the file systems of disks with a path. */

/**
 * Replaces the host's settings. They may enable features that the guest's kernel lacks, or `inline_data`, with which
 * mke2fs 1.47.0 cuts off the empty end of sparse files. The guest needs blocks of 4 KiB to grow the file system.
 */
export const MKE2FS_CONFIG = `[defaults]
base_features = sparse_super,large_file,filetype,resize_inode,dir_index,ext_attr
default_mntopts = acl,user_xattr
enable_periodic_fsck = 0
blocksize = 4096
inode_size = 256
[fs_types]
ext4 = {
features = has_journal,extent,huge_file,flex_bg,metadata_csum,64bit,dir_nlink,extra_isize
}
`;
