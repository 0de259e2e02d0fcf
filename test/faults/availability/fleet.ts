/**
 * The fleet of the availability table. Each row starts with the Services `units` and `pods`, whose two replicas run on
 * m1 and m2. m3 is empty, and runs the client.
 */
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { HOST_NAME } from '../../../bin/lab/index.ts'
import { buildBundle, openSigner } from '../../../bin/os/host/bundle.ts'
import { exampleContent } from '../../../bin/os/host/example.ts'
import { RELEASES_PORT } from '../../../bin/up/releases.ts'
import { EndpointSlice, Machine, Pod, Service, Unit } from '../../../crds/index.ts'
import { type ServiceClient, startServiceClient } from '../../support/availability/service-client.ts'
import {
  buildPodServers,
  buildService,
  buildUnitServers,
  installPrograms,
  type ServerOptions,
  type Shell,
  setStalled,
  toManifest,
} from '../../support/availability/workloads.ts'
import { labFaults } from '../../support/lab/lab-faults.ts'
import { type LabFleet, startLabFleet } from '../../support/lab/lab-fleet.ts'
import { flotilla } from '../../support/processes/product.ts'
import { until, untilMatches } from '../../support/until.ts'

export const SERVICES = ['units', 'pods'] as const
export const SOURCES = ['m1', 'm2'] as const
export const SLOW = { timeoutMs: 30_000 }
const LAST_EVENTS = 80
const IN_DEFAULT = { namespace: 'default' }
const CREATED_KINDS = 'updatepolicies,units,deployments,statefulsets,daemonsets,pdb,pvc'

export function buildServers(options: Omit<ServerOptions, 'name'> = {}): object[] {
  return [buildUnitServers({ name: 'units', ...options }), buildPodServers({ name: 'pods', ...options })]
}

export class Fleet {
  readonly lab: LabFleet

  private constructor(lab: LabFleet) {
    this.lab = lab
  }

  static async start(): Promise<Fleet> {
    const fleet = new Fleet(await startLabFleet(3))
    for (const machine of fleet.lab.machines) await installPrograms(fleet.#shell(machine))
    for (const machine of SOURCES) await fleet.lab.label(machine, 'role=source')
    await fleet.apply(SERVICES.map(buildService))
    return fleet
  }

  /** Runs `flotilla COMMAND` with `objects` as its input, asserts its exit code, and returns all output. */
  async run(command: string, exitCode = 0, objects?: readonly object[]): Promise<string> {
    const options = { kubeconfig: this.lab.product.kubeconfig, input: objects ? toManifest(objects) : '', ...SLOW }
    const { code, stdout, stderr } = await flotilla(command.split(' '), options)
    assert.is(code, exitCode, `flotilla ${command}:\n${stdout}${stderr}`)
    return stdout + stderr
  }

  async apply(objects: readonly object[]): Promise<void> {
    await this.run('apply -f -', 0, objects)
  }

  /** Waits until the status messages of the objects of a kind match. */
  untilReported(kind: string, expected: RegExp): Promise<void> {
    return untilMatches(() => this.lab.kubectl('get', kind, '-A', '-o', 'jsonpath={..message}'), expected, SLOW)
  }

  /** While stalled, no replica that starts becomes ready. */
  async setStalled(isStalled: boolean): Promise<void> {
    for (const machine of this.lab.machines) await setStalled(this.#shell(machine), isStalled)
  }

  /** Replaces whatever the previous row has left with `servers`, and starts the client. */
  async prepare(servers: readonly object[]): Promise<ServiceClient> {
    const { admin } = this.lab.product
    await this.lab.kubectl('delete', CREATED_KINDS, '--all', '--wait=false')
    const isEmpty = async (): Promise<boolean> =>
      (await this.lab.kubectl('get', 'pods,pvc,units', '-o', 'name')).trim() === ''
    await until(isEmpty, { what: 'the previous workloads are gone', ...SLOW })
    await this.setStalled(false)
    for (const machine of this.lab.machines) await this.setCordoned(machine, machine === 'm3')
    await this.apply(servers)
    for (const service of SERVICES) assert.equal(await this.untilServing(service), [...SOURCES], service)
    await this.setCordoned('m3', false)
    const clusterIps: Record<string, string> = {}
    for (const name of SERVICES) clusterIps[name] = (await admin.get(Service, name, IN_DEFAULT)).spec.clusterIP ?? ''
    return startServiceClient(this.#shell('m3'), clusterIps)
  }

  async setCordoned(machine: string, unschedulable: boolean): Promise<void> {
    await this.lab.product.admin.patch(Machine, machine, { type: 'merge', body: { spec: { unschedulable } } })
  }

  /** Waits until the Service has exactly two endpoints, both ready, and returns their machines. */
  untilServing(service: string): Promise<string[]> {
    const check = async (): Promise<string[]> => {
      const labelSelector = `kubernetes.io/service-name=${service}`
      const { items } = await this.lab.product.admin.list(EndpointSlice, { ...IN_DEFAULT, labelSelector })
      const endpoints = items.flatMap((slice) => slice.endpoints)
      const isServing = endpoints.length === 2 && endpoints.every(({ conditions }) => conditions?.ready)
      if (!isServing) throw new Error(JSON.stringify(endpoints))
      return endpoints.map(({ nodeName = '' }) => nodeName).toSorted()
    }
    return until(check, { what: `${service} has two ready endpoints`, ...SLOW }).catch(async (error: Error) => {
      // They show why the replicas were placed where they are.
      const events = await this.lab.kubectl('get', 'events', '-A', '--sort-by=.lastTimestamp')
      throw new Error(`${error.message}\n${events.split('\n').slice(-LAST_EVENTS).join('\n')}`, { cause: error })
    })
  }

  /** The state of the unit and the claim of the pod on a machine, as arguments of `volume move`. */
  async findVolumes(machine: string): Promise<string[]> {
    const { admin } = this.lab.product
    const units = await admin.list(Unit, { fieldSelector: `spec.machineName=${machine}` })
    const pods = await admin.list(Pod, { ...IN_DEFAULT, fieldSelector: `spec.nodeName=${machine}` })
    return [`unit/${units.items[0]?.metadata.name}`, `pvc/data-${pods.items[0]?.metadata.name}`]
  }

  /** Builds a healthy OS release, and serves it to the machines. */
  async publishRelease(version: string): Promise<{ version: string; url: string }> {
    const directory = join(this.lab.product.dataDir, 'releases')
    await buildBundle(join(directory, `${version}.raucb`), exampleContent(version, {}), await openSigner(directory))
    return { version, url: `http://${HOST_NAME}:${RELEASES_PORT}/${version}.raucb` }
  }

  /** Works without the agent, and across reboots. */
  #shell(machine: string): Shell {
    return (script) => labFaults(this.lab.product).inside(machine, script)
  }
}
