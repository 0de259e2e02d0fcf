/** A Deployment whose pods are spread evenly over all machines. */
import { Deployment, Pod } from '../../../crds/kubernetes/index.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { until } from '../until.ts'
import { isReady } from './pod-machine.ts'

export interface WebDeployment {
  /** The machine's pods that are not terminating. */
  podsOn(machine: string): Promise<Pod[]>
  readyOn(machines: readonly string[]): Promise<number>
  /** Resolves when this many pods are Ready. */
  scale(replicas: number): Promise<void>
}

interface WebOptions {
  readonly replicas: number
  readonly machines: readonly string[]
  /** The image must run indefinitely. */
  readonly image: string
  readonly command?: readonly string[]
  readonly timeoutMs?: number
}

const IN_DEFAULT = { namespace: 'default' }
const LABELS = { app: 'web' }

/** Resolves when all pods are Ready and every machine has some. */
export async function startWeb(admin: ApiClient, options: WebOptions): Promise<WebDeployment> {
  const { replicas, machines, image, command, timeoutMs = 60_000 } = options
  const evenly = { maxSkew: 1, topologyKey: 'kubernetes.io/hostname', whenUnsatisfiable: 'ScheduleAnyway' }
  const pod = {
    containers: [{ name: 'web', image, ...(command && { command }) }],
    topologySpreadConstraints: [{ ...evenly, labelSelector: { matchLabels: LABELS } }],
  }
  const template = { metadata: { labels: LABELS }, spec: pod }
  const spec = { replicas, selector: { matchLabels: LABELS }, template } as unknown as Deployment['spec']
  await admin.create(Deployment, { metadata: { name: 'web' }, spec }, IN_DEFAULT)
  const staying = async () => {
    const { items } = await admin.list(Pod, { ...IN_DEFAULT, labelSelector: 'app=web' })
    return items.filter(({ metadata }) => !metadata.deletionTimestamp)
  }
  const podsOn = async (machine: string) => (await staying()).filter(({ spec }) => spec.nodeName === machine)
  const readyOn = async (some: readonly string[]) =>
    (await staying()).filter((one) => some.includes(one.spec.nodeName ?? '') && isReady(one)).length
  const waitForReady = (count: number) =>
    until(async () => (await readyOn(machines)) === count, { what: 'web is Ready', timeoutMs })
  const scale = async (count: number): Promise<void> => {
    await admin.patch(Deployment, 'web', { ...IN_DEFAULT, type: 'merge', body: { spec: { replicas: count } } })
    await waitForReady(count)
  }
  await waitForReady(replicas)
  return { podsOn, readyOn, scale }
}
