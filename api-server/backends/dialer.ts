/** Opens connections to pods and Services through their agents, so that a server needs no route to the pod network. */
import type { Socket } from 'node:net'
import { unavailable } from '../registry/errors.ts'
import type { Registry } from '../registry/registry.ts'
import { type Backend, type PodPort, resolvePod, resolveService, type ServicePort } from './endpoints.ts'

export type { PodPort, ServicePort }

/** `signal` cancels only the dial. The caller owns the socket. Failures are `StatusError`s: 400, 404 or 503. */
export interface BackendDialer {
  dialService(service: ServicePort, signal: AbortSignal): Promise<Socket>
  dialPod(pod: PodPort, signal: AbortSignal): Promise<Socket>
}

export interface Tunnels {
  /** Rejects if the agent does not connect within its timeout. */
  tunnel(backend: Backend, signal: AbortSignal): Promise<Socket>
}

/** The endpoints of a Service that are tried before a dial fails. */
const MAX_ATTEMPTS = 3

export function createBackendDialer(registry: Registry, agents: Tunnels): BackendDialer {
  const dialAny = async (backends: readonly Backend[], signal: AbortSignal): Promise<Socket> => {
    let failure = ''
    for (const backend of backends) {
      signal.throwIfAborted()
      try {
        return await agents.tunnel(backend, signal)
      } catch (error) {
        failure = `machine "${backend.machine}": ${(error as Error).message}`
      }
    }
    signal.throwIfAborted()
    throw unavailable(`error trying to reach service: ${failure}`)
  }
  return {
    dialService: async (service, signal) => dialAny(resolveService(registry, service, MAX_ATTEMPTS), signal),
    dialPod: async (pod, signal) => dialAny([resolvePod(registry, pod)], signal),
  }
}
