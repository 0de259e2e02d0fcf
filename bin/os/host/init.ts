/** `flotilla update init`: writes the GRUB, RAUC and systemd configuration for an A/B host. */

import { createHash } from 'node:crypto'
import { mkdir, symlink } from 'node:fs/promises'
import { arch } from 'node:os'
import { dirname, join } from 'node:path'
import { removeDurable, syncDirectory, writeDurable } from '../../../lib/os/durable-file.ts'
import { readTextIfExists } from '../../../lib/os/files.ts'
import { KEYRING } from '../../../lib/os/installation.ts'
import { ignoreErrno } from '../../../lib/util/errors.ts'
import { bootUnits, hardwareUnits, INITRAMFS_SCRIPT, WATCHDOG_CONF } from './boot-units.ts'
import { grubMenu } from './grub-menu.ts'
import { GRUBENV, systemConf } from './system-conf.ts'

const SYSTEM_CONF = '/etc/rauc/system.conf'
const UNIT_DIRECTORY = '/etc/systemd/system'
const UNITS = [...bootUnits, ...hardwareUnits]
const ARCHITECTURES: Readonly<Record<string, string>> = { x64: 'amd64' }
const KEPT = 'kept, but differs from the default'

export interface InitOptions {
  /** The root directory of the host or of its image. */
  readonly dir: string
  readonly compatible?: string | undefined
}

/** Path on the host → text. */
export function hostFiles(compatible: string): ReadonlyMap<string, string> {
  const devices = { A: '/dev/disk/by-partlabel/system-a', B: '/dev/disk/by-partlabel/system-b' }
  return new Map([
    [SYSTEM_CONF, systemConf({ compatible, devices, format: 'verity' })],
    ['/boot/grub/custom.cfg', grubMenu],
    ...UNITS.map(({ name, content }) => [join(UNIT_DIRECTORY, name), content] as const),
    ['/etc/systemd/system.conf.d/10-flotilla.conf', WATCHDOG_CONF],
    ['/etc/initramfs-tools/scripts/init-top/flotilla-trial', INITRAMFS_SCRIPT],
  ])
}

/** Writes the missing files, repairs those of earlier versions, and reports on each. Edited files are kept. */
export async function initHost(
  { dir, compatible }: InitOptions,
  print: (text: string) => Promise<void>,
): Promise<void> {
  const files = hostFiles(compatible ?? (await ownCompatible(dir)))
  let isAnyKept = false
  for (const path of new Set([...files.keys(), ...LEGACY_HOST_PATHS])) {
    const result = await reconcileFile(dir, path, files.get(path))
    isAnyKept ||= result === KEPT
    if (result !== undefined) await print(`${join(dir, path)} ${result}`)
  }
  await enable(dir)
  await print(isAnyKept ? `${editedHint}\n${nextSteps}` : nextSteps)
}

/** `wanted` is undefined for a file that is no longer needed. */
async function reconcileFile(dir: string, path: string, wanted: string | undefined): Promise<string | undefined> {
  const file = join(dir, path)
  const current = await readTextIfExists(file)
  if (current === wanted) return wanted && 'unchanged'
  if (current !== undefined && !isLegacyHostFile(path, current)) return KEPT
  if (wanted === undefined) {
    await removeDurable(file)
    return 'removed'
  }
  await mkdir(dirname(file), { recursive: true })
  await writeDurable(file, wanted, wanted.startsWith('#!') ? 0o755 : 0o644)
  return current === undefined ? 'written' : 'repaired'
}

async function enable(dir: string): Promise<void> {
  for (const { name, wantedBy } of UNITS) {
    if (wantedBy === undefined) continue
    const link = join(dir, UNIT_DIRECTORY, wantedBy, name)
    await mkdir(dirname(link), { recursive: true })
    await symlink(`../${name}`, link).catch(ignoreErrno('EEXIST'))
    await syncDirectory(dirname(link))
  }
}

/** The compatible string that the host already has, or else one such as debian-amd64. */
export async function ownCompatible(dir: string): Promise<string> {
  const configured = /^compatible=(.+)$/m.exec((await readTextIfExists(join(dir, SYSTEM_CONF))) ?? '')?.[1]
  if (configured !== undefined) return configured
  const text = (await readTextIfExists(join(dir, '/etc/os-release'))) ?? ''
  return `${/^ID="?([\w.-]+)/m.exec(text)?.[1] ?? 'linux'}-${ARCHITECTURES[arch()] ?? arch()}`
}

const editedHint = `
Edited files were kept, and may lack fixes that updates depend on. Compare them with "flotilla update init --print",
or delete them and run this command again.`

const nextSteps = `
Next steps:
  1. label the second and third partition of the boot disk system-a and system-b; the host boots from system-a
  2. keep /boot, /var and /etc/flotilla outside these partitions
  3. install the CA certificate of your releases as ${KEYRING}
  4. unless ${GRUBENV} exists:
     grub-editenv ${GRUBENV} create
     grub-editenv ${GRUBENV} set ORDER="A B" A_OK=1 A_TRY=0 B_OK=0 B_TRY=0 PROVEN=A
  5. update-initramfs -u
  6. reboot; "rauc status" then shows the booted slot`

/** Path → SHA-256 digests, with the value of `compatible` removed. Add the old digest when a released file changes. */
const DIGESTS: Readonly<Record<string, readonly string[]>> = {
  '/etc/rauc/system.conf': ['28aeece2cc6d5c2b140c8d8a8b24b161cfa52afbaa9756a96c4db62e9d17df02'],
  '/boot/grub/custom.cfg': ['c6a01a0fd9fe53040a4e93924ec7ccef48cc095ace3a8567ada53c0f93509652'],
  '/etc/systemd/system/flotilla-trial.service': ['34cf425a0a8a6f21af724a5ea3365d247199eefd76761c8b064aa77858f02173'],
  '/etc/systemd/system/flotilla-trial.timer': ['e48f7a7f575d288d858698ceec7a992f8b27810718dfee24433f111edf052809'],
  '/etc/systemd/system/boot-complete.target.d/10-flotilla.conf': [
    '00a3e3dbf71fdcafc950e8d3aeda3293f1d76fb513e441baf5521e2e37504e17',
  ],
  '/etc/systemd/system/multi-user.target.d/10-flotilla.conf': [
    'e989ea3090d3b207dc707f5ab0846c29d06e973afacb783d165787daacb8771a',
  ],
}

const LEGACY_HOST_PATHS: readonly string[] = Object.keys(DIGESTS)

/** Recognizes unedited files that earlier versions of `flotilla update init` wrote. */
function isLegacyHostFile(path: string, text: string): boolean {
  const digest = createHash('sha256')
    .update(text.replace(/^compatible=.*$/m, 'compatible='))
    .digest('hex')
  return DIGESTS[path]?.includes(digest) ?? false
}
