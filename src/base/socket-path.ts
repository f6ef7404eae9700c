/** Linux limits socket paths to 108 bytes, including the final zero. */
export const MAXIMUM_SOCKET_PATH_BYTES = 107;
