/** `/flotilla.dev/simulation`: simulates the whole fleet, and reports the objects that the caller may read. */
import type { FastifyInstance } from 'fastify'
import * as z from 'zod'
import { KINDS, Machine, Pod, Unit } from '../../../crds/index.ts'
import { zoneOf } from '../../../crds/kubernetes/node-labels.ts'
import { limiter } from '../../../lib/async/limiter.ts'
import { isMachineReady } from '../../../lib/domain/machines/state.ts'
import {
  type Finding,
  type Impact,
  SIMULATION_PATH,
  type SimulationQuery,
} from '../../../lib/domain/workloads/simulation.ts'
import { scaledTimeout } from '../../../lib/time/timeouts.ts'
import { createRedundancyNotice } from '../../diagnosis/redundancy-notice.ts'
import type { CanRead } from '../../diagnosis/source.ts'
import { badRequest, forbidden, notFound, unavailable } from '../../registry/errors.ts'
import type { Registry } from '../../registry/registry.ts'
import { decodeBody } from '../body.ts'
import type { Access } from '../filters/access.ts'
import { createStoreView } from '../handlers/dry-run-effects.ts'
import { sendBytes } from '../reply.ts'
import { addRoute } from '../server/route.ts'
import type { ControlPlane } from './control-plane.ts'
import { permissionsOf } from './diagnosis.ts'

const Scenario = z.enum(['failure', 'each', 'drain', 'update'])
const Query = z.strictObject({
  scenario: Scenario,
  machines: z.array(z.string()).default([]),
  zone: z.string().min(1).optional(),
})
const TIMEOUT_MS = 25_000

/** Adds the route. Returns a function that gives a notice if a fleet of several machines cannot lose one. */
export function addSimulation(app: FastifyInstance, registry: Registry, access: Access, plane?: ControlPlane) {
  const store = createStoreView(registry)
  const findMachines = (test: (machine: Machine) => boolean) =>
    [...store.list(Machine)].flatMap((stored) => (test(store.read(stored) as Machine) ? stored.name : []))
  const run = async (query: SimulationQuery, signal = AbortSignal.timeout(scaledTimeout(TIMEOUT_MS))) => {
    const [{ simulate }, etcd] = await Promise.all([import('../../dry-run/scenarios.ts'), plane?.members()])
    return simulate(query, store, (etcd as { members: never[] } | undefined)?.members ?? [], signal).catch((error) => {
      throw signal.aborted ? unavailable('the simulation took too long; try one machine at a time') : error
    })
  }
  // Queries run one at a time, because each holds a copy of the fleet.
  const serialize = limiter(1)
  addRoute(app, {
    method: 'POST',
    url: SIMULATION_PATH,
    authorize: ({ raw }) => {
      const { canRead } = permissionsOf(access.caller(raw).identity, access)
      if (!canRead(Machine)) throw forbidden('a simulation requires permission to list machines')
      return canRead
    },
    serve: async ({ body }, reply, canRead) => {
      const { data, error } = Query.safeParse((await decodeBody(body, 'application/json', 'simulation query')).value)
      if (!data) throw badRequest(`invalid simulation query: ${z.prettifyError(error)}`)
      await registry.cacheSync.ensure()
      for (const name of data.machines) if (!store.find(Machine, undefined, name)) throw notFound(Machine, name)
      const inZone = findMachines((machine) => zoneOf(machine) === data.zone)
      if (data.zone && inZone.length === 0) throw badRequest(`no machine has the label zone=${data.zone}`)
      const signal = AbortSignal.timeout(scaledTimeout(TIMEOUT_MS))
      const machines = [...new Set([...data.machines, ...inZone])]
      const impacts = await serialize(() => run({ ...data, machines }, signal))
      const results = impacts.map((impact) => redact(impact, canRead))
      sendBytes(reply, 200, JSON.stringify({ ok: results.every(({ ok }) => ok), results }))
    },
  })
  return createRedundancyNotice({
    countWorkloads: () => registry.feed.cache(Unit).entries.size + registry.feed.cache(Pod).entries.size,
    listReadyMachines: () => findMachines(isMachineReady),
    findCriticalMachines: async () => {
      // This fails only with the store, whose outage the diagnosis reports.
      const results = await run({ scenario: 'each' }).catch(() => [])
      return results.flatMap(({ ok, machines }) => (ok ? [] : machines))
    },
  })
}

function redact(impact: Impact, canRead: CanRead): Impact {
  const findings = impact.findings.filter(({ object }) => {
    const kind = KINDS.find((each) => each.kind === object?.kind)
    return kind === undefined || canRead(kind, object?.namespace)
  })
  const count = impact.findings.length - findings.length
  const hidden: Finding = { effect: 'hidden', message: `${count} findings about objects that you may not read` }
  return { ...impact, findings: count > 0 ? [...findings, hidden] : findings }
}
