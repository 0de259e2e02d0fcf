/**
 * A StatefulSet with a claim, or a Unit with a state directory, whose data is the file `orders`. It is observed on the
 * machines, through its process and its files, so that no result depends on what the API reports.
 */
import { isDeepStrictEqual } from 'node:util'
import { type BackupSource, sourceKey, UNIT_BACKUP_NAMESPACE } from '../../../crds/backup/volume-backup.ts'
import { Unit } from '../../../crds/index.ts'
import { until } from '../until.ts'
import { buildClaimPod } from './claim-workloads.ts'

export interface Shells {
  readonly machines: readonly string[]
  /** Runs a shell script on a machine, and returns its trimmed output. */
  on(machine: string, script: string): Promise<string>
}

export const WORKLOAD_KINDS = ['claim', 'unit'] as const
export type WorkloadKind = (typeof WORKLOAD_KINDS)[number]

export interface WorkloadOptions {
  /** For a claim. Default: `default`. */
  readonly namespace?: string
  /** For a Unit. Default: `failover: none`. */
  readonly unitSpec?: Partial<Unit['spec']>
  /** For a Unit. Default: its name. */
  readonly stateDirectory?: string
}

const TIMEOUT_MS = 40_000

export class StatefulWorkload {
  readonly kind: WorkloadKind
  readonly name: string
  readonly owner: BackupSource
  /** As the volume commands name it. */
  readonly volume: string
  readonly #shells: Shells
  readonly #options: WorkloadOptions

  constructor(shells: Shells, kind: WorkloadKind, name: string, options: WorkloadOptions = {}) {
    this.kind = kind
    this.name = name
    this.owner =
      kind === 'unit'
        ? { kind: 'Unit', namespace: UNIT_BACKUP_NAMESPACE, name: `${name}.service` }
        : { kind: 'PersistentVolumeClaim', namespace: options.namespace ?? 'default', name }
    this.volume = sourceKey(this.owner)
    this.#shells = shells
    this.#options = options
  }

  buildObjects(): object[] {
    return this.kind === 'unit' ? [this.#buildUnit()] : this.#buildClaimAndSet()
  }

  /** Waits until the workload runs, and writes to the directory that its process has open. */
  async write(orders: string): Promise<void> {
    const script = this.#inOpenDirectories(`echo ${orders} >$directory/orders && echo written`)
    const isWritten = async (): Promise<boolean> => (await this.#collect(script)).length > 0
    await until(isWritten, { what: `a process of ${this.name}`, timeoutMs: TIMEOUT_MS })
  }

  /** Deletes the directory that the running process has open. */
  async loseDirectory(): Promise<void> {
    const removeIfOpen = this.#inCopies('if [ $copy -ef $directory ]; then rm -r $copy && echo removed; fi')
    const removed = await this.#collect(this.#inOpenDirectories(removeIfOpen))
    if (removed.length !== 1) throw new Error(`${this.name} had ${removed.length} open directories`)
  }

  /** Identifies the running processes, to detect a restart. */
  listProcesses(): Promise<string[]> {
    return this.#collect(this.#inOpenDirectories('echo $pid'))
  }

  /** Waits until the running processes see exactly this data, each as `MACHINE: ORDERS` or `MACHINE: empty`. */
  expectRunning(...expected: string[]): Promise<void> {
    return this.#expect('processes', this.#inOpenDirectories(printOrders('$directory')), expected)
  }

  /** Like `expectRunning`, for all directories in which the workload has ever started, and their copies. */
  expectStored(...expected: string[]): Promise<void> {
    return this.#expect('directories', this.#inCopies(printOrders('$copy')), expected)
  }

  async #expect(subject: string, script: string, expected: readonly string[]): Promise<void> {
    const matches = async (): Promise<true> => {
      const actual = await this.#collect(script)
      if (!isDeepStrictEqual(actual, expected.toSorted())) throw new Error(JSON.stringify(actual))
      return true
    }
    const what = `the ${subject} of ${this.name} have ${JSON.stringify(expected)}`
    await until(matches, { what, timeoutMs: TIMEOUT_MS })
  }

  async #collect(script: string): Promise<string[]> {
    const readLines = async (machine: string): Promise<string[]> => {
      const output = await this.#shells.on(machine, script)
      return output === '' ? [] : output.split('\n').map((line) => `${machine}: ${line}`)
    }
    return (await Promise.all(this.#shells.machines.map(readLines))).flat().sort()
  }

  #inOpenDirectories(command: string): string {
    return `for pid in $(pgrep -fx '${this.name} infinity'); do directory=/proc/$pid/cwd; ${command}; done`
  }

  #inCopies(command: string): string {
    const candidates = '/var/lib/* /var/lib/flotilla/agent/volumes/*'
    return `for copy in ${candidates}; do if [ -e $copy/${this.name}.started ]; then ${command}; fi; done`
  }

  /** Marks the directory, and keeps it open in a process that has the workload's name. */
  #buildScript(directory: string): string {
    const sleep = `(exec -a ${this.name} /usr/bin/sleep infinity)`
    return `cd ${directory} || exit; echo >${this.name}.started; trap "exit 0" TERM; ${sleep} & wait`
  }

  #buildUnit(): object {
    const { unitSpec = { failover: 'none' }, stateDirectory = this.name } = this.#options
    const script = this.#buildScript(`/var/lib/${stateDirectory}`)
    const content = `[Service]\nStateDirectory=${stateDirectory}\nExecStart=/bin/bash -c '${script}'\n`
    const metadata = { name: this.owner.name }
    return { apiVersion: Unit.apiVersion, kind: Unit.kind, metadata, spec: { content, ...unitSpec } }
  }

  #buildClaimAndSet(): object[] {
    const { name, namespace } = this.owner
    const metadata = { name, namespace }
    const labels = { app: name }
    const template = { metadata: { labels }, spec: buildClaimPod(this.#buildScript(`/${name}`), [name]) }
    const set = { serviceName: name, selector: { matchLabels: labels }, template }
    const claim = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '10Mi' } } }
    return [
      { apiVersion: 'v1', kind: 'PersistentVolumeClaim', metadata, spec: claim },
      { apiVersion: 'apps/v1', kind: 'StatefulSet', metadata, spec: set },
    ]
  }
}

function printOrders(directory: string): string {
  return `cat ${directory}/orders 2>/dev/null || echo empty`
}

/** The input for `kubectl apply -f`. */
export function formatManifest(workloads: readonly StatefulWorkload[]): string {
  const items = workloads.flatMap((workload) => workload.buildObjects())
  return JSON.stringify({ apiVersion: 'v1', kind: 'List', items })
}
