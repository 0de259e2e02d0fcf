/** The update controller on a test server, with the simulated Debian hosts `a` and `b`. */
import { createUpdates } from '../../../controllers/update/index.ts'
import { Machine, UpdatePolicy } from '../../../crds/index.ts'
import { createInformer } from '../../../lib/client/informer.ts'
import { group } from '../../../lib/controller/runnable.ts'
import { firstStatus } from '../fakes/simulated-update.ts'
import { FakeHosts } from '../fakes/upgrade-hosts.ts'
import { log } from '../log.ts'
import { until } from '../until.ts'
import type { TestServer } from './api-server.ts'

export async function startUpgradeFleet({ admin: client }: TestServer) {
  for (const name of ['a', 'b']) {
    const machine = await client.create(Machine, { metadata: { name } })
    await client.update(
      Machine,
      { ...machine, status: { ...firstStatus(name), unitDriver: 'system' } },
      { subresource: 'status' },
    )
  }
  await client.create(UpdatePolicy, { metadata: { name: 'default' }, spec: { maxUnavailable: 2 } })
  const hosts = new FakeHosts()
  const machines = createInformer({ client, kind: Machine, log })
  const updates = createUpdates({ client, machines, events: { record: () => {} }, log, hostCalls: hosts.calls })
  const stop = new AbortController()
  const stopped = group('controllers', [machines, updates]).start(stop.signal)
  return {
    hosts,
    untilInstalling: (name: string) => until(() => hosts.installing.includes(name), { what: name, timeoutMs: 15_000 }),
    [Symbol.asyncDispose]: async () => {
      stop.abort()
      await stopped
    },
  }
}
