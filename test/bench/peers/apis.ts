/** The Kubernetes APIs to compare: Flotilla, then kube-apiserver if it is available. */
import { startFlotilla } from '../flotilla/running.ts'
import type { Target } from '../load/connection.ts'
import { startKubeApiserver } from './kube-apiserver.ts'

export interface Api {
  readonly who: string
  readonly target: Target
  /** All of its processes, including the store's. */
  readonly pids: readonly number[]
}

export interface Apis extends AsyncDisposable {
  readonly all: readonly Api[]
}

/** Starts both with empty stores. */
export async function startApis(): Promise<Apis> {
  const flotilla = await startFlotilla(['server'])
  const kubernetes = await startKubeApiserver().catch(async (error: unknown) => {
    await flotilla[Symbol.asyncDispose]()
    throw error
  })
  return {
    all: [
      { who: 'flotilla', target: flotilla.api, pids: [flotilla.pid] },
      ...(kubernetes ? [{ who: 'kube-apiserver', target: kubernetes.target, pids: kubernetes.pids }] : []),
    ],
    async [Symbol.asyncDispose]() {
      await Promise.all([flotilla[Symbol.asyncDispose](), kubernetes?.[Symbol.asyncDispose]()])
    },
  }
}
