/** The fleet of the table test, and its cells: a workload, with the user who operates on it. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { Namespace } from '../../../../crds/index.ts'
import { connect } from '../../../../lib/client/client.ts'
import { type LabFaults, labFaults } from '../../../support/lab/lab-faults.ts'
import {
  formatManifest,
  StatefulWorkload,
  WORKLOAD_KINDS,
  type WorkloadKind,
  type WorkloadOptions,
} from '../../../support/lab/stateful-workload.ts'
import { flotilla, type Product, startProduct } from '../../../support/processes/product.ts'
import { tempDir } from '../../../support/temp-dir.ts'
import { type BackupLab, SLOW, startBackupLab } from '../lab.ts'
import { commandsFor, run, type User, type VolumeClient } from './clients.ts'

export interface Cell extends VolumeClient {
  readonly workload: StatefulWorkload
  /** A tenant of the namespace for a claim, and the administrator for a Unit. */
  readonly user: User
}

const NAMESPACE = 'shop'
const FLAGS = ['--lease-duration', '30s']

export class Table implements AsyncDisposable {
  readonly #fleet: BackupLab
  readonly #tenant: User
  readonly admin: User
  #product: Product
  faults: LabFaults

  private constructor(fleet: BackupLab, tenantKubeconfig: string) {
    const connectAs = (kubeconfig: string): User => ({ kubeconfig, api: connect({ kubeconfigPath: kubeconfig }) })
    this.#fleet = fleet
    this.#product = fleet.product
    this.#tenant = connectAs(tenantKubeconfig)
    this.admin = connectAs(fleet.product.kubeconfig)
    this.faults = labFaults(fleet.product)
  }

  static async start(): Promise<Table> {
    const fleet = await startBackupLab(2, FLAGS)
    await fleet.admin.create(Namespace, { metadata: { name: NAMESPACE } })
    const { code, stdout, stderr } = await fleet.attempt(`user create tenant --role edit -n ${NAMESPACE}`)
    assert.is(code, 0, stderr)
    const kubeconfig = join(tempDir(), 'kubeconfig')
    // The printed address is that of the lab's bridge, which changes when the fleet restarts.
    writeFileSync(kubeconfig, stdout.replaceAll(/https:\/\/[\d.]+:\d+/g, fleet.product.endpoints.api ?? ''))
    return new Table(fleet, kubeconfig)
  }

  buildCell(row: string, kind: WorkloadKind, options: WorkloadOptions = {}): Cell {
    const shells = { machines: this.#fleet.machines, on: this.faults.inside }
    const name = `${row}-${kind}`
    const workload = new StatefulWorkload(shells, kind, name, { namespace: NAMESPACE, ...options })
    const user = kind === 'claim' ? this.#tenant : this.admin
    return { workload, user, ...commandsFor(user, workload) }
  }

  /** Starts the workloads on m1, with the data `old`. */
  async startCells(cells: readonly Cell[]): Promise<void> {
    await run(this.admin, 'cordon m2')
    await this.#fleet.kubectl.given(formatManifest(cells.map(({ workload }) => workload)), 'apply', '-f', '-')
    await inEach(cells, ({ workload }) => workload.write('old'))
    await run(this.admin, 'uncordon m2')
  }

  /** Starts a claim and a Unit with `failover: none`. */
  async startRow(row: string): Promise<Cell[]> {
    const cells = WORKLOAD_KINDS.map((kind) => this.buildCell(row, kind))
    await this.startCells(cells)
    return cells
  }

  /** Removes the workloads and faults of a row. */
  async clear(): Promise<void> {
    await this.faults.restore()
    await this.#fleet.kubectl('delete', 'units,statefulsets,pvc', '--all', '-n', NAMESPACE)
    await run(this.admin, 'uncordon m1 m2')
  }

  /** Restarts the fleet from a server backup. It keeps its address, so that the users' kubeconfigs stay valid. */
  async restoreServer(backupFile: string): Promise<void> {
    const { dataDir, endpoints } = this.#product
    await this.#product.stop()
    const { code, stderr } = await flotilla(['restore', backupFile, '--data-dir', dataDir, '--force'], this.#product)
    assert.is(code, 0, stderr)
    const address = new URL(endpoints.api ?? '').host
    this.#product = await startProduct(['up', '--machines', '2', '--listen', address, ...FLAGS], { dataDir, ...SLOW })
    this.faults = labFaults(this.#product)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([this.admin.api.close(), this.#tenant.api.close()])
    await this.#fleet[Symbol.asyncDispose]()
    await this.#product.stop()
  }
}

/** Runs a step in all cells at once, and reports every cell that fails. */
export async function inEach(cells: readonly Cell[], step: (cell: Cell) => Promise<unknown>): Promise<void> {
  const failures: string[] = []
  const attempt = (cell: Cell): Promise<unknown> =>
    step(cell).catch((error: Error) => failures.push(`${cell.workload.name}: ${error.message}`))
  await Promise.all(cells.map(attempt))
  if (failures.length > 0) throw new Error(failures.join('\n'))
}
