/** The Kubernetes APIs to compare: Flotilla, then kube-apiserver if it is available. */
import { call } from '../flotilla/call.ts'
import { startBenchFleet } from '../flotilla/running.ts'
import type { Method } from '../load/authentication.ts'
import type { Target } from '../load/connection.ts'
import { startKubeApiserver } from './kube-apiserver.ts'

export interface Api {
  readonly who: string
  /** With a client certificate. */
  readonly target: Target
  readonly targets: Readonly<Record<Method, Target>>
  /** All of its processes, including the store's. */
  readonly pids: readonly number[]
}

export interface Apis extends AsyncDisposable {
  readonly all: readonly Api[]
}

function apiOf(who: string, target: Target, token: string, pids: readonly number[]): Api {
  const withToken = { ...target, tls: { ca: target.tls?.ca ?? '' }, token }
  return { who, target, targets: { certificate: target, token: withToken }, pids }
}

async function createAdminToken(target: Target): Promise<string> {
  const [name, namespace] = ['benchmark', 'default']
  const [accounts, rbac] = [`/api/v1/namespaces/${namespace}/serviceaccounts`, 'rbac.authorization.k8s.io']
  await call(target, 'POST', accounts, { apiVersion: 'v1', kind: 'ServiceAccount', metadata: { name } })
  await call(target, 'POST', `/apis/${rbac}/v1/clusterrolebindings`, {
    apiVersion: `${rbac}/v1`,
    kind: 'ClusterRoleBinding',
    metadata: { name },
    roleRef: { apiGroup: rbac, kind: 'ClusterRole', name: 'cluster-admin' },
    subjects: [{ kind: 'ServiceAccount', name, namespace }],
  })
  const request = { apiVersion: 'authentication.k8s.io/v1', kind: 'TokenRequest', spec: {} }
  const issued = (await call(target, 'POST', `${accounts}/${name}/token`, request)) as { status: { token: string } }
  return issued.status.token
}

/** Starts both with empty stores. */
export async function startApis(): Promise<Apis> {
  const flotilla = await startBenchFleet(['server'])
  const stopAndThrow = async (error: unknown): Promise<never> => {
    await flotilla[Symbol.asyncDispose]()
    throw error
  }
  const token = await createAdminToken(flotilla.api).catch(stopAndThrow)
  const kubernetes = await startKubeApiserver().catch(stopAndThrow)
  return {
    all: [
      apiOf('flotilla', flotilla.api, token, [flotilla.pid]),
      ...(kubernetes ? [apiOf('kube-apiserver', kubernetes.target, kubernetes.token, kubernetes.pids)] : []),
    ],
    async [Symbol.asyncDispose]() {
      await Promise.all([flotilla[Symbol.asyncDispose](), kubernetes?.[Symbol.asyncDispose]()])
    },
  }
}
