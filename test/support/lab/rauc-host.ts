/** A fast-booting host with two slots: RAUC, D-Bus and a boot loader in private namespaces. */
import { createHash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { copyFile, mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { bootLoader } from '../../../bin/lab/boot-loader.ts'
import { putFiles } from '../../../bin/lab/machine-files.ts'
import { prepareSlots } from '../../../bin/lab/slots.ts'
import { bootChoice } from '../../../bin/os/host/boot-choice.ts'
import { buildBundle, openSigner, type Signer } from '../../../bin/os/host/bundle.ts'
import { exampleContent } from '../../../bin/os/host/example.ts'
import { withSlots } from '../../../bin/up/slots.ts'
import type { ReleaseFile, UpdateEngine } from '../../../node-agent/update/engine.ts'
import { openRaucEngine } from '../../../node-agent/update/rauc/index.ts'
import { type RunningProcess, startProcess } from '../processes/process.ts'
import { tempDir } from '../temp-dir.ts'

export const RAUC_HOST_REQUIREMENTS = ['root', 'dbus', 'namespaces', 'rauc', 'loop devices'] as const

export interface RaucHost {
  /** The engine of the current boot. */
  readonly engine: () => UpdateEngine
  /** Translates a path on the simulated host to a local path. */
  at(path: string): string
  /** Copies a file to the host and returns its release description. */
  give(file: string, version: string): Promise<ReleaseFile>
  /** Cuts the power after `afterMs` (default: immediately) and boots again. */
  cut(afterMs?: number): Promise<void>
  close(): Promise<void>
}

const BUS = `<busconfig>
  <servicedir>/etc/services</servicedir>
  <listen>unix:path=/run/dbus/system_bus_socket</listen>
  <auth>EXTERNAL</auth>
  <policy context="default">
    <allow send_destination="*" eavesdrop="true"/>
    <allow eavesdrop="true"/>
    <allow own="*"/>
  </policy>
</busconfig>
`

/** D-Bus activates RAUC on the first call, as on a real host. */
const RAUC_ON_THE_BUS = `[D-BUS Service]
Name=de.pengutronix.rauc
Exec=/usr/bin/rauc --mount=/run/rauc service
`

const INIT = `set -eu
read -r pid _ </proc/self/stat
${bootLoader}
mkdir -p "$FL_RUN/root"
mount -t tmpfs root "$FL_RUN/root"
cd "$FL_RUN/root"
mkdir usr etc var proc dev run run/dbus run/rauc tmp boot
for link in bin sbin lib lib64; do ln -s "usr/$link" "$link"; done
make_usr
for kept in etc var; do mount --bind "$FL_DATA/$kept" "$kept"; done
mount -t proc proc proc
mount -t tmpfs dev dev
cp -a /dev/null /dev/urandom /dev/loop* dev/
bind() { [ -e "$2" ] || : >"$2"; mount --bind "$1" "$2"; }
make_slots
export DBUS_SYSTEM_BUS_ADDRESS=unix:path=/run/dbus/system_bus_socket
echo "host $pid"
exec chroot . dbus-daemon --config-file=/etc/bus.conf --nofork --print-address
`

export async function startRaucHost({ authority }: Signer): Promise<RaucHost> {
  const dir = tempDir()
  const [data, run] = [join(dir, 'data'), join(dir, 'run')]
  await Promise.all([mkdir(join(data, 'var/lib'), { recursive: true }), mkdir(run)])
  await putFiles(data, withSlots(authority).files ?? [])
  await prepareSlots(data)
  await putFiles(data, [
    { path: '/etc/bus.conf', content: BUS },
    { path: '/etc/passwd', content: 'root:x:0:0::/root:/bin/sh\n' },
    { path: '/etc/group', content: 'root:x:0:\n' },
    { path: '/etc/services/rauc.service', content: RAUC_ON_THE_BUS },
  ])
  await writeFile(join(dir, 'choice'), bootChoice)
  const env = { FL_DATA: data, FL_RUN: run, FL_SLOTS: join(dir, 'choice') }
  let pid = ''
  let engine: UpdateEngine | undefined
  let running: RunningProcess
  const at = (path: string): string => join('/proc', pid, 'root', path)
  const boot = async (): Promise<void> => {
    const unshare = ['unshare', '--mount', '--pid', '--fork', '--kill-child', '--']
    running = await startProcess([...unshare, '/bin/sh', '-c', INIT], { env })
    pid = (await running.waitForLine(/^host (\d+)$/))[1] ?? ''
    await running.waitForLine(/^unix:path=/)
    engine = await openRaucEngine({ root: at('/') })
  }
  await boot()
  return {
    at,
    engine: () => engine as UpdateEngine,
    give: (file, version) => copyRelease(at, file, version),
    cut: async (afterMs = 0) => {
      await delay(afterMs)
      await running.crash()
      await boot()
    },
    close: () => running.crash().then(() => {}),
  }
}

export async function copyRelease(at: RaucHost['at'], file: string, version: string): Promise<ReleaseFile> {
  const path = `/var/lib/${version}.raucb`
  await copyFile(file, at(path))
  return { path, version, compatible: undefined, allowDowngrade: false, diskWriteBytesPerSecond: undefined }
}

/** The state that an update may change. */
export function traces({ at }: Pick<RaucHost, 'at'>): readonly string[] {
  const slots = ['A', 'B'].map((slot) => readFileSync(at(`/dev/slot-${slot}`)))
  return [
    ...slots.map((slot) => createHash('sha256').update(slot).digest('hex')),
    readFileSync(at('/boot/grubenv'), 'utf8'),
  ]
}

/** Builds signed releases, cached by version. */
export function releases(directory = tempDir()) {
  const signer = openSigner(directory)
  const created = new Map<string, Promise<string>>()
  const build = async (version: string): Promise<string> => {
    const path = join(directory, `${version}.raucb`)
    await buildBundle(path, exampleContent(version), await signer)
    return path
  }
  return {
    signer,
    file: (version: string): Promise<string> => {
      const file = created.get(version) ?? build(version)
      created.set(version, file)
      return file
    },
  }
}
