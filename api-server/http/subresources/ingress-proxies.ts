/** The subresources of an Ingress that concern all of its proxies. */
import type { FastifyReply } from 'fastify'
import { Machine } from '../../../crds/index.ts'
import { Ingress } from '../../../crds/kubernetes/network.ts'
import { BACKEND_CHECKS, hasAgentFeature } from '../../../crds/machine/agent-features.ts'
import { limiter } from '../../../lib/async/limiter.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { INGRESS_READY } from '../../../lib/domain/ingress/class.ts'
import { isExcluded } from '../../../lib/domain/ingress/machines.ts'
import {
  type AgentRouteCheck,
  CHECK_SUBRESOURCE,
  type ProxyCheck,
  type RouteCheck,
} from '../../../lib/domain/ingress/route-check.ts'
import { isIsolated } from '../../../lib/domain/machines/network-isolation.ts'
import { isMachineReady } from '../../../lib/domain/machines/state.ts'
import { objectOf } from '../../registry/entry.ts'
import type { Registry } from '../../registry/registry.ts'
import { createRelatedLookup } from '../../registry/related-objects.ts'
import { CACHE_CONTROL } from '../reply.ts'
import type { ResourceRequest } from '../request.ts'

type GetJson = (machine: string, path: string, timeoutMs: number) => Promise<unknown>

/** Longer than an agent waits for an endpoint. */
const AGENT_TIMEOUT_MS = 6_000
const TOTAL_TIMEOUT_MS = 10_000
const AT_ONCE = 64

/** Answers for the log of an Ingress if no machine is named, because its readers may not be allowed to list Machines. */
export async function sendIngressMachines(registry: Registry, reply: FastifyReply): Promise<void> {
  const machines = (createRelatedLookup(registry, undefined).list(Machine) as Machine[])
    .filter(({ status }) => findCondition(status?.conditions, INGRESS_READY)?.status === 'True')
    .map(({ metadata }) => metadata.name)
  await reply.header('cache-control', CACHE_CONTROL).send({ machines })
}

/** The server queries the agents, because the caller may reach neither them nor their proxies. */
export async function sendIngressCheck(
  registry: Registry,
  { namespace, name = '' }: ResourceRequest,
  getJson: GetJson,
  reply: FastifyReply,
): Promise<void> {
  const { uid, generation = 0 } = objectOf(registry.get({ kind: Ingress, namespace, name })).metadata
  const machines = createRelatedLookup(registry, undefined).list(Machine) as Machine[]
  const deadlineMs = performance.now() + TOTAL_TIMEOUT_MS
  const inTurn = limiter(AT_ONCE)
  const askAgent = async (machine: string): Promise<AgentRouteCheck | undefined> => {
    const timeoutMs = Math.min(AGENT_TIMEOUT_MS, Math.floor(deadlineMs - performance.now()))
    if (timeoutMs <= 0) return undefined
    const path = `/ingresses/${uid}/${CHECK_SUBRESOURCE}`
    return (await getJson(machine, path, timeoutMs).catch(() => undefined)) as AgentRouteCheck | undefined
  }
  const checkProxy = async (machine: Readonly<Machine>): Promise<ProxyCheck> => {
    const condition = findCondition(machine.status?.conditions, INGRESS_READY)
    const base = { machine: machine.metadata.name, reason: condition?.reason, endpoints: [] }
    if (!isMachineReady(machine) || isIsolated(machine)) return { ...base, state: 'Unavailable' }
    if (condition?.status === 'False') return { ...base, state: 'NotServing' }
    if (!hasAgentFeature(machine, BACKEND_CHECKS)) return { ...base, state: 'Unsupported' }
    const result = await inTurn(() => askAgent(base.machine))
    if (!Array.isArray(result?.endpoints)) return { ...base, state: 'NoResponse' }
    const isLoaded = result.generation !== undefined && result.generation >= generation
    return isLoaded ? { ...base, state: 'Checked', endpoints: result.endpoints } : { ...base, state: 'Loading' }
  }
  const included = machines.filter((machine) => !isExcluded(machine))
  const check: RouteCheck = { proxies: await Promise.all(included.map(checkProxy)) }
  await reply.header('cache-control', CACHE_CONTROL).send(check)
}
