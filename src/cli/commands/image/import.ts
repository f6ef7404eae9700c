/** `blixard image import` */
import { ImportImageResponseSchema } from "#gen/api/blixard/v1/image_pb.ts";
import { approximateSize } from "#base/quantity.ts";
import { choiceOption, defineCommand, flag, textOption } from "../../command.ts";
import { changeOptions } from "../../node-options.ts";
import { usageError } from "../../usage-error.ts";
import { hasSource, requireImportable } from "./image-source.ts";
import { findKnownImage } from "./known-image.ts";
import { sendImage } from "./send-image.ts";

export const imageImport = defineCommand({
  summary: "Imports a disk or a kernel, from a file or from the web.",
  description:
    "An image is a bootable disk, a kernel (with an initrd, if it needs one), or both. Disks may be raw, qcow2, vmdk, vhdx, vhd or vdi, compressed with gzip, xz or zstd, or in a tar archive such as an OVA. Each file may be a path or an http(s) address, which this machine downloads; an interrupted download continues when the command is repeated. A container image needs no kernel, because its node supplies one. It comes from a registry (docker://NAME), from an archive by `docker save`, `podman save` or `skopeo copy`, or from an OCI layout (oci:DIRECTORY:TAG). Other content under the name of an image becomes its new version; only new layers are sent. Without a file, the name is looked up in `blixard image catalog`. The node checks the files, and refuses files of another type and incomplete disks.",
  arguments: {
    name: { description: "Name of the image: lower-case letters, digits, '-', '_' and '.'." },
    source: { description: "Disk: a file or an address. The same as --disk.", optional: true, complete: "file" },
  },
  options: {
    sha256: textOption("HEX|URL", "Expected SHA-256 of the disk as it is published, or the address of a list."),
    sha512: textOption("HEX|URL", "Expected SHA-512 of the disk as it is published, or the address of a list."),
    kernel: textOption("FILE", "Kernel: vmlinux (starts fastest) or bzImage.", { short: "k", complete: "file" }),
    initrd: textOption("FILE", "Initial ramdisk.", { short: "i", complete: "file" }),
    disk: textOption("FILE", "Disk image.", { short: "d", complete: "file" }),
    firmware: choiceOption(["bios", "uefi"], "Firmware that starts the disk (default: what the disk needs)."),
    cmdline: textOption("TEXT", "Kernel command line for every VM that uses this image."),
    guestAgent: flag("The image runs Blixard's guest agent."),
    authfile: textOption("FILE", "Credentials for registries (default: those of `docker login` or `podman login`).", {
      complete: "file",
    }),
    plainHttp: flag("Use HTTP instead of HTTPS for the registry. Others on the network can then change the image."),
    ...changeOptions,
  },
  examples: {
    "Import an image of the catalog": "blixard image import debian-13",
    "Import a bootable disk": "blixard image import debian debian.qcow2",
    "Download a disk, check it and import it":
      "blixard image import debian https://images.example/debian.qcow2 --sha512 https://images.example/SHA512SUMS",
    "Import a container image from its registry": "blixard image import nginx docker://nginx",
    "Import a container image that was saved to a file": "blixard image import app app.tar",
    "Import one of several container images in a file": "blixard image import app docker-archive:all.tar:app:v1",
    "Import a kernel with its initrd":
      "blixard image import demo --kernel vmlinux --initrd initrd.cpio.gz --guest-agent",
    "Import a kernel with a disk for its root file system":
      'blixard image import app --kernel vmlinuz --initrd initrd.img --disk root.ext4 --cmdline "root=/dev/vda rw console=ttyS0"',
  },
  run: async (context, { name, source }, options) => {
    const { io, printer, trace } = context;
    if (source !== undefined && options.disk !== undefined)
      usageError("there are two disks", "Give the disk once, without --disk.");
    trace.setAttribute("blixard.image.name", name);
    const given = { ...options, disk: source ?? options.disk };
    const image = hasSource(given) ? given : await findKnownImage(context, name);
    if (image === undefined)
      usageError(
        `there is nothing to import, and no known image is called "${name}"`,
        "Give a file or an address, or a name from `blixard image catalog`.",
      );
    requireImportable(image);
    const response = await sendImage(context, {
      name,
      image,
      operationId: options.operationId ?? io.randomHex(16),
      registry: { authFile: options.authfile, plainHttp: options.plainHttp },
    });
    const { sizeBytes = 0n, digest = "" } = response.image ?? {};
    const size = approximateSize(sizeBytes);
    await printer.outcome(ImportImageResponseSchema, response, `${name} is imported: ${size}, ${digest}`);
  },
});
