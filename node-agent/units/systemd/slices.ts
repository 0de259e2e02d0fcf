/** Creates and removes the slices of lib/os/slices.ts in the system instance of systemd, and sets their budget. */
import { mkdir, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { Variant } from 'dbus-next'
import { run, runOrThrow } from '../../../lib/os/command.ts'
import { BACKGROUND_SLICE, POD_SLICE, UNIT_SLICE, WORKLOAD_SLICE } from '../../../lib/os/slices.ts'
import { isCgroupV2 } from '../../pods/sandbox/pod-cgroup.ts'
import type { Slices } from '../driver.ts'
import type { SystemdBus } from './bus.ts'
import { listLoaded, RUNTIME_UNIT_DIR, reload, writeIfChanged } from './files.ts'

/** By default, a shutdown stops a slice at once, and so kills the containers before the agent has stopped them in order. */
const OUTLASTS_SHUTDOWN = 'DefaultDependencies=no'
const RUNTIME = true
const REMOVAL_TIMEOUT_MS = 120_000

/** The default weight is 100. It matters only while processes compete. */
function renderSlice(description: string, weight: number): string {
  // On cgroup v1, systemd would take over the blkio tree, and delete Docker's cgroups in it when the slices are removed.
  const io = isCgroupV2() ? [`IOWeight=${weight}`] : []
  const settings = [`CPUWeight=${weight}`, ...io, 'MemoryAccounting=yes', 'TasksAccounting=yes']
  return ['[Unit]', `Description=${description}`, OUTLASTS_SHUTDOWN, '', '[Slice]', ...settings, ''].join('\n')
}

const SLICES: Readonly<Record<string, string>> = {
  [WORKLOAD_SLICE]: renderSlice('Workloads of Flotilla', 25),
  [POD_SLICE]: renderSlice('Pods of Flotilla', 100),
  [UNIT_SLICE]: renderSlice('Units of Flotilla', 100),
  [BACKGROUND_SLICE]: renderSlice('Backups and transfers of Flotilla', 10),
}
/** Applies to the slices of single pods. */
const POD_DROP_IN = `${POD_SLICE.replace('.slice', '-.slice')}.d/flotilla.conf`

/** Where systemd stores the budget. */
const BUDGET_DIRECTORY = `/run/systemd/system.control/${WORKLOAD_SLICE}.d`

/** Stops the slices, which kills their processes, and deletes their files. */
export async function removeSlices(): Promise<void> {
  const options = { env: process.env, timeoutMs: REMOVAL_TIMEOUT_MS }
  await run('systemctl', ['stop', WORKLOAD_SLICE], options).catch(() => undefined) // a host without an agent has none
  for (const name of Object.keys(SLICES)) await rm(join(RUNTIME_UNIT_DIR, name), { force: true })
  for (const directory of [join(RUNTIME_UNIT_DIR, dirname(POD_DROP_IN)), BUDGET_DIRECTORY])
    await rm(directory, { recursive: true, force: true })
  await runOrThrow('systemctl', ['daemon-reload'], options)
}

export async function openSlices(bus: SystemdBus): Promise<Slices> {
  const names = Object.keys(SLICES)
  const write = async ([name, content]: readonly [string, string]): Promise<boolean> => {
    const path = join(RUNTIME_UNIT_DIR, name)
    await mkdir(dirname(path), { recursive: true, mode: 0o755 })
    return writeIfChanged(path, content)
  }
  return {
    root: String(await bus.managerProperty('ControlGroup')) || '/',
    prepare: async () => {
      const files = [...Object.entries(SLICES), [POD_DROP_IN, `[Unit]\n${OUTLASTS_SHUTDOWN}\n`] as const]
      const isChanged = (await Promise.all(files.map(write))).includes(true)
      if (isChanged && (await listLoaded(bus, names)).length > 0) await reload(bus)
      for (const name of names) await bus.manager('StartUnit', 'ss', [name, 'replace'])
    },
    setBudget: async ({ memoryBytes, tasks }) => {
      const properties = [
        ['MemoryMax', new Variant('t', BigInt(Math.floor(memoryBytes)))],
        ['TasksMax', new Variant('t', BigInt(tasks))],
      ]
      await bus.manager('SetUnitProperties', 'sba(sv)', [WORKLOAD_SLICE, RUNTIME, properties])
    },
  }
}
