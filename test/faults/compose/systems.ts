/** Compose and Flotilla behind one interface, so that the same probes run on both. */
import { Namespace, Pod } from '../../../crds/index.ts'
import { forEachConcurrently } from '../../../lib/async/concurrently.ts'
import { ENFORCE_LABEL } from '../../../lib/domain/workloads/pod-security.ts'
import { createTenant } from '../../support/auth/team.ts'
import type { UserDocker } from '../../support/compose/compose.ts'
import {
  type ComposeFleet,
  type RunningContainer,
  runInContainer,
  SERVICE_LABEL,
} from '../../support/compose/compose-fleet.ts'
import { until } from '../../support/until.ts'
import { PROBE_IMAGE, type Probe, type ProbedProject, STRANGER } from './probe.ts'

interface ServiceInstance extends RunningContainer {
  readonly hostAddress: string
  runOnHost(from: NonNullable<Probe['from']>, script: string): Promise<string>
}

export interface System {
  /** Resolves when the system reports that the project is up. */
  up(directory: string, project: ProbedProject): Promise<unknown>
  down(directory: string, project: string): Promise<unknown>
  find(project: string, service: string): Promise<ServiceInstance>
}

const CONCURRENT_PROBES = 4
const CONNECT = 'connect() { busybox timeout 5 busybox nc "$1" "$2" </dev/null 2>/dev/null || echo unreachable; }'
/** The address of docker0, which is the host's only one besides those of Compose's networks. */
const DOCKER_HOST_ADDRESS = '172.17.0.1'

export async function openCompose(user: UserDocker): Promise<System> {
  const { engine } = user
  await user.docker(['run', '--detach', '--name', 'stranger', PROBE_IMAGE])
  return {
    up: (directory) => user.compose(directory, ['up', '--wait']),
    down: (directory) => user.compose(directory, ['down', '--volumes']),
    async find(project, service) {
      const label = [`com.docker.compose.project=${project}`, `com.docker.compose.service=${service}`]
      const filters = service === STRANGER ? { name: ['stranger'] } : { label }
      const [container] = await engine.docker.listContainers({ filters })
      if (container === undefined) throw new Error(`the service ${service} is not running under Compose`)
      const [network] = Object.values(container.NetworkSettings.Networks)
      return {
        id: container.Id,
        address: network?.IPAddress ?? '',
        engine,
        hostAddress: DOCKER_HOST_ADDRESS,
        runOnHost: async (_from, script) => (await user.onHost(script)).trim(),
      }
    },
  }
}

/** Each project is deployed and deleted by the tenant of its namespace. */
export async function openFlotilla(fleet: ComposeFleet): Promise<System> {
  const metadata = { name: 'stranger', labels: { [SERVICE_LABEL]: 'stranger' } }
  const spec = { containers: [{ name: 'stranger', image: PROBE_IMAGE }] } as Pod['spec']
  await fleet.product.admin.create(Pod, { metadata, spec }, { namespace: 'default' })
  const findStranger = () => fleet.container('default', 'stranger')
  await until(findStranger, { what: 'the pod in another namespace runs', timeoutMs: 60_000 })
  const kubeconfigs = new Map<string, string>()
  return {
    async up(cwd, { name, podSecurityLevel }) {
      const { kubeconfig } = await createTenant(fleet.product, name)
      kubeconfigs.set(name, kubeconfig)
      if (podSecurityLevel) {
        const body = { metadata: { labels: { [ENFORCE_LABEL]: podSecurityLevel } } }
        await fleet.product.admin.patch(Namespace, name, { type: 'merge', body })
      }
      await fleet.run(['apply', '-f', 'compose.yaml', '--wait', '--timeout=2m'], { cwd, kubeconfig })
    },
    async down(cwd, project) {
      await fleet.run(['delete', '-f', 'compose.yaml'], { cwd, kubeconfig: kubeconfigs.get(project) ?? '' })
      await fleet.waitUntilEmpty(project)
    },
    async find(project, service) {
      const container = await (service === STRANGER ? findStranger() : fleet.container(project, service))
      const { machine } = container
      const otherMachine = fleet.machines.find(({ name }) => name !== machine.name)?.name ?? ''
      return {
        ...container,
        hostAddress: machine.address,
        runOnHost: (from, script) => fleet.inside(from === 'its host' ? machine.name : otherMachine, script),
      }
    },
  }
}

async function runProbe({ from, script }: Probe, instance: ServiceInstance, variables: readonly string[]) {
  const preamble = [CONNECT, ...variables, `host_address=${instance.hostAddress}`].join('\n')
  if (from !== undefined) return instance.runOnHost(from, `${preamble}\n${script}`)
  return runInContainer(instance, `${preamble}\nMAIN=/proc/$(pidof app)\n${script}`)
}

/** Starts the project, runs each probe once, and removes it. Nothing is retried: a project that is up must work. */
export async function observe(system: System, project: ProbedProject, directory: string): Promise<Map<Probe, string>> {
  const outputs = new Map<Probe, string>()
  try {
    await system.up(directory, project)
    const variables: string[] = []
    for (const service of project.services) {
      const { address } = await system.find(project.name, service)
      variables.push(`${service.replaceAll('-', '_')}_address=${address}`)
    }
    await forEachConcurrently(project.probes, CONCURRENT_PROBES, async (probe) => {
      const instance = await system.find(project.name, probe.service)
      outputs.set(probe, await runProbe(probe, instance, variables))
    })
  } catch (error) {
    // The first failure is the informative one.
    await system.down(directory, project.name).catch(() => undefined)
    throw error
  }
  await system.down(directory, project.name)
  return outputs
}
