/** Packs a root file system into the image of a slot, and that into a signed RAUC bundle. */
import { link, mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Signer } from '../host/bundle.ts'
import { runAsRoot, runTool, type ToolContext } from '../tools.ts'
import { COMPATIBLE } from './tree.ts'

/** GRUB reads the kernel from the slot, and supports only these algorithms. */
const COMPRESSION = {
  gzip: ['-comp', 'gzip', '-Xcompression-level', '6'],
  lzo: ['-comp', 'lzo', '-Xalgorithm', 'lzo1x_1'],
  xz: ['-comp', 'xz'],
} as const

export type Compression = keyof typeof COMPRESSION

export async function packSlot(tree: string, slot: string, compression: Compression, context: ToolContext) {
  const options = ['-noappend', '-quiet', '-no-progress', '-exit-on-error', ...COMPRESSION[compression]]
  await runAsRoot(['mksquashfs', tree, slot, ...options], context)
}

export interface BundleInput {
  /** The image of a slot. A directory is created beside it. */
  readonly slot: string
  readonly version: string
  readonly signer: Signer
}

export async function signBundle(bundle: string, { slot, version, signer }: BundleInput, context: ToolContext) {
  const content = `${slot}.bundle`
  await mkdir(content)
  await link(slot, join(content, 'rootfs.img'))
  const manifest = `[update]
compatible=${COMPATIBLE}
version=${version}

[bundle]
format=verity

[image.rootfs]
filename=rootfs.img
`
  await writeFile(join(content, 'manifest.raucm'), manifest)
  const key = ['--cert', signer.certificateFile, '--key', signer.keyFile]
  // The slot is compressed already.
  await runTool(['rauc', 'bundle', ...key, '--mksquashfs-args=-noD -noF', content, bundle], context)
}
