/** client-node's own informer and ours, side by side, behind a relay of their own. */
import { KubeConfig, type KubernetesObject, type V1ConfigMap } from '@kubernetes/client-node'
import { ConfigMap } from '../../../crds/index.ts'
import { connect } from '../../../lib/client/client.ts'
import { createInformer } from '../../../lib/client/informer.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { importClientNode } from '../../support/api/client-node.ts'
import { log } from '../../support/log.ts'
import { Relay } from '../../support/network/moving-relay.ts'

export const PATH = '/api/v1/namespaces/default/configmaps'
const AGAIN_MS = 50

/** The versions that an informer reported for each object, and whether it was deleted. */
export type EventsByKey = Map<string, string[]>

function note(received: EventsByKey, object: KubernetesObject | undefined, type: string): void {
  const name = object?.metadata?.name ?? ''
  const list = received.get(name) ?? []
  list.push(type === 'delete' ? 'gone' : `${object?.metadata?.resourceVersion}`)
  received.set(name, list)
}

export function throughRelay(kubeconfigPath: string, port: number): KubeConfig {
  const kubeconfig = new KubeConfig()
  kubeconfig.loadFromFile(kubeconfigPath)
  const { name = '', ...cluster } = kubeconfig.getCurrentCluster() ?? { server: '' }
  kubeconfig.clusters = [{ ...cluster, name, server: `https://127.0.0.1:${port}`, skipTLSVerify: false }]
  return kubeconfig
}

/** client-node's informer, restarted after every error as its documentation advises. */
export async function followWithClientNode(kubeconfig: KubeConfig) {
  const { CoreV1Api, makeInformer } = await importClientNode()
  const core = kubeconfig.makeApiClient(CoreV1Api)
  const theirs = makeInformer<V1ConfigMap>(kubeconfig, PATH, () =>
    core.listNamespacedConfigMap({ namespace: 'default' }),
  )
  const received: EventsByKey = new Map()
  for (const type of ['add', 'update', 'delete'] as const) theirs.on(type, (object) => note(received, object, type))
  let isStopped = false
  const again = (): void => {
    setTimeout(() => !isStopped && void theirs.start().catch(again), AGAIN_MS)
  }
  theirs.on('error', again)
  await theirs.start()
  const end = async (): Promise<void> => {
    isStopped = true
    await theirs.stop()
  }
  return { theirs, received, end }
}

export interface InformerPair {
  readonly api: TestServer
  readonly relay: Relay
  readonly received: EventsByKey
  /** Versions of the object that client-node's and ours hold. */
  versions(name: string): (string | undefined)[]
  readonly sizes: () => number[]
  /** Whether both informers have the object. */
  sees(name: string): boolean
}

/** Both informers behind their own relay, and a server whose history the test can compact. */
export async function withInformerPair(use: (both: InformerPair) => Promise<void>): Promise<void> {
  const api = await startTestServer()
  const relay = new Relay()
  relay.target = api.port
  const kubeconfig = throughRelay(api.kubeconfigPath, await relay.listen())
  const { theirs, received, end } = await followWithClientNode(kubeconfig)
  const client = connect({ kubeconfig })
  const ours = createInformer({ client, kind: ConfigMap, namespace: 'default', log })
  const stop = new AbortController()
  const running = ours.start(stop.signal)
  try {
    await ours.ready
    const sees = (name: string) =>
      theirs.get(name, 'default') !== undefined && ours.get(`default/${name}`) !== undefined
    const versions = (name: string) => [
      theirs.get(name, 'default')?.metadata?.resourceVersion,
      ours.get(`default/${name}`)?.metadata.resourceVersion,
    ]
    const sizes = () => [theirs.list('default').length, ours.list().length]
    await use({ api, relay, received, sees, versions, sizes })
  } finally {
    await end()
    stop.abort()
    await running
    await client.close()
    await relay.close()
    await api[Symbol.asyncDispose]()
  }
}
