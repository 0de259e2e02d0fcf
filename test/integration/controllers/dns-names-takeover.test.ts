// extended, deadline: 120 s
/** The slowest path to a withdrawal: the dead host led the controllers, and the standby was connected to its server. */
import { once } from 'node:events'
import { type AddressInfo, createConnection, createServer, type Socket } from 'node:net'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { createControllers } from '../../../controllers/main.ts'
import { connect } from '../../../lib/client/client.ts'
import { knownServers } from '../../../lib/client/known-servers.ts'
import { createServerList } from '../../../lib/client/server-list.ts'
import { DEFAULT_LEASE_DURATION_MS } from '../../../lib/time/timeouts.ts'
import { heartbeat } from '../../../node-agent/machine/heartbeat.ts'
import { log } from '../../support/log.ts'
import { addressOf } from '../../support/objects/proxy-machines.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { startKnot } from '../acme/knot.ts'
import { startDnsFleet, ZONE } from './dns-fleet.ts'

const test = suiteOf('DNS names after the loss of the leader', { needs: ['knot'] })
const host = '127.0.0.1'

/** A second address of the server. After `die`, it neither responds nor closes a connection. */
async function startMortalRelay(port: number) {
  const sockets: Socket[] = []
  let isAlive = true
  const server = createServer((incoming) => {
    const outgoing = createConnection(port, host)
    for (const socket of [incoming, outgoing]) sockets.push(socket.on('error', () => {}))
    if (isAlive) incoming.pipe(outgoing).pipe(incoming)
  })
  await once(server.listen(0, host), 'listening')
  return {
    port: (server.address() as AddressInfo).port,
    die: (): void => {
      isAlive = false
      for (const socket of sockets) socket.unpipe()
    },
    close: (): void => {
      server.close()
      for (const socket of sockets) socket.destroy()
    },
  }
}

test("the dead leader's address is withdrawn by the standby", async () => {
  const knot = await startKnot({ [ZONE]: [] })
  await using fleet = await startDnsFleet(knot, [1, 2], { controllers: false })
  const relay = await startMortalRelay(fleet.port)
  const [stop, firstAgent] = [new AbortController(), new AbortController()]
  const running: Promise<void>[] = []
  const startControllers = async (identity: string, ports: number[]): Promise<void> => {
    const list = createServerList(ports.map((port) => ({ host, port })))
    const known = knownServers({ configured: { host, port: relay.port }, file: join(tempDir(), 'servers'), log })
    const client = connect({ kubeconfigPath: fleet.kubeconfig, servers: list })
    const controllers = createControllers({ client, identity, log, servers: { ...known, list } })
    running.push(controllers.start(stop.signal).finally(() => client.close()))
    await controllers.ready
  }
  const renew = (machineName: string, signal: AbortSignal): Promise<void> =>
    heartbeat({ client: fleet.admin, machineName, leaseDurationMs: DEFAULT_LEASE_DURATION_MS, log }).start(signal)
  try {
    running.push(renew('m1', firstAgent.signal), renew('m2', stop.signal))
    await startControllers('leader', [relay.port])
    await fleet.add(ZONE)
    await fleet.awaitStatus(ZONE, 'Published', [1, 2])
    await startControllers('standby', [relay.port, fleet.port])

    relay.die()
    firstAgent.abort()
    await fleet.awaitStatus(ZONE, 'Published', [2])
    assert.equal(await knot.a(ZONE), [addressOf(2)])
  } finally {
    for (const controller of [stop, firstAgent]) controller.abort()
    relay.close()
    await Promise.all([...running, knot.stop()])
  }
})

test.run()
