/** `flotilla update init`: writes the GRUB and RAUC configuration for an A/B host. */
import { existsSync } from 'node:fs'
import { mkdir, readFile, symlink, writeFile } from 'node:fs/promises'
import { arch } from 'node:os'
import { dirname, join } from 'node:path'
import { bootChoice } from './boot-choice.ts'
import { bootUnits } from './boot-units.ts'
import { GRUBENV, KEYRING, systemConf } from './system-conf.ts'

const GRUB_SCRIPT = '/boot/grub/custom.cfg'
const UNITS = '/etc/systemd/system'
const ARCHITECTURES: Readonly<Record<string, string>> = { x64: 'amd64' }

const menu = `
default="$BOOT"
timeout=3

# Where GRUB finds the kernels: the second and third partition of the first disk.
menuentry "Slot A" --id A {
  linux (hd0,gpt2)/vmlinuz root=PARTLABEL=system-a ro panic=10 rauc.slot=A
  initrd (hd0,gpt2)/initrd.img
}
menuentry "Slot B" --id B {
  linux (hd0,gpt3)/vmlinuz root=PARTLABEL=system-b ro panic=10 rauc.slot=B
  initrd (hd0,gpt3)/initrd.img
}
`

export interface InitOptions {
  /** The root directory of the host or of its image. */
  readonly dir: string
  readonly compatible?: string | undefined
}

/** Path on the host → text. */
export function hostFiles(compatible: string): ReadonlyMap<string, string> {
  const devices = { A: '/dev/disk/by-partlabel/system-a', B: '/dev/disk/by-partlabel/system-b' }
  return new Map([
    ['/etc/rauc/system.conf', systemConf({ compatible, devices, format: 'verity' })],
    [GRUB_SCRIPT, `# Which slot is booted, and how.\n${bootChoice}${menu}`],
    ...bootUnits.map(({ name, content }) => [join(UNITS, name), content] as const),
  ])
}

/** Writes the missing files and reports on each. Existing files are never overwritten. */
export async function initHost(
  { dir, compatible }: InitOptions,
  print: (text: string) => Promise<void>,
): Promise<void> {
  for (const [path, text] of hostFiles(compatible ?? (await ownCompatible(dir)))) {
    const place = join(dir, path)
    const there = await readFile(place, 'utf8').catch(() => undefined)
    if (there === undefined) {
      await mkdir(dirname(place), { recursive: true })
      await writeFile(place, text)
    }
    await print(
      `${place} ${there === undefined ? 'written' : there === text ? 'unchanged' : 'kept, but differs from the default'}`,
    )
  }
  await enable(dir)
  await print(nextSteps)
}

async function enable(dir: string): Promise<void> {
  for (const { name, wantedBy } of bootUnits) {
    if (wantedBy === undefined) continue
    const link = join(dir, UNITS, wantedBy, name)
    await mkdir(dirname(link), { recursive: true })
    if (!existsSync(link)) await symlink(`../${name}`, link)
  }
}

/** Such as debian-amd64. */
export async function ownCompatible(dir: string): Promise<string> {
  const text = await readFile(join(dir, '/etc/os-release'), 'utf8').catch(() => '')
  return `${/^ID="?([\w.-]+)/m.exec(text)?.[1] ?? 'linux'}-${ARCHITECTURES[arch()] ?? arch()}`
}

const nextSteps = `
Next steps:
  1. create two equal partitions labeled system-a and system-b; the host boots from the first
  2. install the CA certificate of your releases as ${KEYRING}
  3. grub-editenv ${GRUBENV} create
     grub-editenv ${GRUBENV} set ORDER="A B" A_OK=1 A_TRY=0 B_OK=0 B_TRY=0 PROVEN=A
  4. reboot; "rauc status" then shows the booted slot`
