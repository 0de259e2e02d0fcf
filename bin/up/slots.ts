/** RAUC configuration for the A/B slots of an isolated machine. */

import { run } from '../../lib/os/command.ts'
import { installAdvice } from '../../lib/os/install-advice.ts'
import { KEYRING } from '../../lib/os/installation.ts'
import { type CreateOptions, findMissingCommands } from '../lab/index.ts'
import { bootUnits } from '../os/host/boot-units.ts'
import { EXAMPLE_COMPATIBLE } from '../os/host/example.ts'
import { systemConf } from '../os/host/system-conf.ts'

const LOOPS = 64
const LOOP_FILE = '/etc/flotilla/loop-devices.conf'

/** RAUC mounts releases on loop devices. Machines have no udev, so the nodes are created when RAUC starts. */
const loopNodes = [
  'c /dev/loop-control 0660 root root - 10:237',
  ...Array.from({ length: LOOPS }, (_, index) => `b /dev/loop${index} 0660 root root - 7:${index}`),
]

const RAUC_DROP_IN = `[Service]
ExecStartPre=systemd-tmpfiles --create ${LOOP_FILE}
`

const TOOLS = ['rauc', 'grub-editenv', 'mksquashfs']
const PACKAGES = 'rauc rauc-service grub-common squashfs-tools'

/** Returns the reason why A/B slots are unavailable on this host, if they are. */
export async function findUnmetSlotRequirement(): Promise<string | undefined> {
  const warningPrefix = 'Machines have no A/B slots for OS updates'
  const absent = await findMissingCommands(TOOLS)
  if (absent.length > 0)
    return `${warningPrefix}: ${absent.join(', ')} not installed on this host; ${installAdvice(PACKAGES)}.`
  const { code } = await run('losetup', ['--find'])
  return code === 0 ? undefined : `${warningPrefix}: no free loop device.`
}

/** `authority` is the CA certificate that verifies releases. */
export function withSlots(authority: string): Pick<CreateOptions, 'slots' | 'files' | 'units'> {
  const dropIns = bootUnits.filter(({ name }) => name.includes('/'))
  const units = bootUnits.filter((unit) => !dropIns.includes(unit))
  const host = {
    compatible: EXAMPLE_COMPATIBLE,
    devices: { A: '/dev/slot-A', B: '/dev/slot-B' },
    format: 'plain',
  } as const
  return {
    slots: true,
    files: [
      { path: '/etc/rauc/system.conf', content: systemConf(host) },
      { path: KEYRING, content: authority },
      { path: LOOP_FILE, content: `${loopNodes.join('\n')}\n` },
      { path: '/etc/systemd/system/rauc.service.d/10-flotilla.conf', content: RAUC_DROP_IN },
      { path: '/var/lib/rauc/.keep', content: '' },
      ...dropIns.map(({ name, content }) => ({ path: `/etc/systemd/system/${name}`, content })),
    ],
    units: units.map(({ name, content, wantedBy }) => ({ name, content, enable: wantedBy !== undefined })),
  }
}
