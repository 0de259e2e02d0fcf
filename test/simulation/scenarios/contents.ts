/** Labels a workload's data, and finds the labels on the machines, each as `MACHINE: LABEL` or `MACHINE: empty`. */
import type { Task } from '../fleet/model.ts'
import type { Stateful } from '../operator/stateful.ts'
import { transfer } from '../operator/volumes.ts'
import { eventually, eventuallyEqual } from '../operator/waits.ts'

const LABEL_FILE = 'label'

function describe({ host, directory }: Pick<Task, 'host' | 'directory'>): string {
  return `${host.name}: ${directory?.entries?.get(LABEL_FILE)?.content ?? 'empty'}`
}

export async function writeLabel(workload: Stateful, label: string): Promise<void> {
  const findReady = (): Task | undefined => workload.tasks.find(({ state }) => state === 'ready')
  const { host, directory } = await eventually(`a process of ${workload.name}`, findReady)
  if (directory) host.disk.writeIn(directory, LABEL_FILE, label)
}

export function describeProcesses({ tasks }: Stateful): string[] {
  return tasks.map(describe).sort()
}

export function expectRunning(workload: Stateful, ...expected: string[]): Promise<void> {
  const read = (): string[] => describeProcesses(workload)
  return eventuallyEqual(`the processes of ${workload.name}`, read, expected.sort())
}

export function expectStored({ operator, name }: Stateful, ...expected: string[]): Promise<void> {
  const read = (): string[] => operator.fleet.data.listCopies(name).map(describe).sort()
  return eventuallyEqual(`the directories of ${name}`, read, expected.sort())
}

export async function startOnFirstMachine(workload: Stateful): Promise<void> {
  await workload.operator.cordon('m2')
  await workload.apply()
  await writeLabel(workload, 'old')
  await workload.operator.uncordon('m2')
}

/** Leaves `old` in the kept source, and `new` in the current copy on m2. */
export async function moveAndWrite(workload: Stateful): Promise<void> {
  await transfer(workload, { machineName: 'm2' })
  await expectRunning(workload, 'm2: old')
  await writeLabel(workload, 'new')
}

export async function stop(workload: Stateful): Promise<void> {
  await workload.scale(0)
  await expectRunning(workload)
}

/** Deletes the directory that the running process has open. */
export function loseDirectory({ operator, name, tasks }: Stateful): void {
  const { data } = operator.fleet
  const open = data.listCopies(name).find(({ directory }) => directory === tasks[0]?.directory)
  if (open === undefined) throw new Error(`${name} has no open directory`)
  data.destroy(name, open)
}
