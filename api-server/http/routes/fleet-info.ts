/** `/flotilla.dev/fleet-info`: the server's features and the public facts about the fleet, served from the caches. */
import type { FastifyInstance } from 'fastify'
import { IngressClass } from '../../../crds/kubernetes/network.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import type * as ingress from '../../../lib/domain/ingress/class.ts'
import {
  FLEET_INFO_PATH,
  type FleetInfo,
  type MachineInfo,
  SERVER_FEATURES,
} from '../../../lib/domain/server-api/fleet-info.ts'
import { toMachineInfo, toPublicClass } from '../../../lib/domain/server-api/public-facts.ts'
import { processLeaseDurationMs } from '../../../lib/time/timeouts.ts'
import { type Entry, objectOf } from '../../registry/entry.ts'
import type { Registry } from '../../registry/registry.ts'
import { createRelatedLookup } from '../../registry/related-objects.ts'
import { type Access, requireUser } from '../filters/access.ts'
import { sendBytes } from '../reply.ts'
import { addRoute } from '../server/route.ts'

interface Options {
  readonly registry: Registry
  readonly access: Access
}

/** Machines are large, so each version is parsed only once. */
const machineInfos = new WeakMap<Entry, MachineInfo>()

function describeMachine(entry: Entry): MachineInfo {
  const info = machineInfos.get(entry) ?? toMachineInfo(objectOf(entry) as Machine)
  machineInfos.set(entry, info)
  return info
}

export async function fleetInfoRoutes(app: FastifyInstance, { registry, access }: Options): Promise<void> {
  const objects = createRelatedLookup(registry, undefined)
  addRoute(app, {
    url: FLEET_INFO_PATH,
    authorize: ({ raw }) => {
      requireUser(access, raw)
    },
    serve: (_request, reply) => {
      const info: FleetInfo = {
        features: SERVER_FEATURES,
        leaseDurationSeconds: processLeaseDurationMs() / 1_000,
        machines: [...registry.feed.cache(Machine).entries.from('', '')].map(describeMachine),
        ingressClasses: (objects.list(IngressClass) as ingress.IngressClass[]).map(toPublicClass),
      }
      sendBytes(reply, 200, JSON.stringify(info))
    },
  })
}
