/**
 * Runs in namespaces of its own: the built-in Ingress and a hand-configured HAProxy, with the same hosts and backend.
 * Arguments: hosts, endpoint changes, rounds, seconds per round. Prints `Measured` as JSON.
 */
import { writeFileSync } from 'node:fs'
import { Agent } from 'node:http'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { Ingress } from '../../../crds/kubernetes/network.ts'
import { forEachConcurrently } from '../../../lib/async/concurrently.ts'
import { waitFor } from '../../../lib/async/wait-for.ts'
import { bufferSettings } from '../../../lib/domain/ingress/features/limits.ts'
import { runOrThrow } from '../../../lib/os/command.ts'
import { sendCommand } from '../../../node-agent/ingress/admin-socket.ts'
import { pathTo, ruleOf, send } from '../../support/ingress/objects.ts'
import { ADDRESS, startStage } from '../../support/ingress/stage.ts'
import { startProcess } from '../../support/processes/process.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

export interface Measured {
  /** Requests per second. */
  readonly rounds: readonly { readonly builtIn: number; readonly byHand: number }[]
  readonly changesMs: readonly number[]
  readonly reloads: number
}

const [hostCount = 0, changeCount = 0, roundCount = 0, seconds = 0] = process.argv.slice(2).map(Number)
const [BACKEND_PORT, BY_HAND_PORT] = [9000, 8080]
const names = Array.from({ length: hostCount }, (_, at) => `h${at}`)
const directory = tempDir()

function startHaproxy(name: string, config: string, global = '') {
  const defaults = 'defaults\n mode http\n timeout connect 2s\n timeout client 60s\n timeout server 60s\n'
  writeFileSync(join(directory, name), `global\n maxconn 4000\n${global}${defaults}${config}\n`)
  return startProcess(['sh', '-c', 'exec /usr/sbin/haproxy -f "$0" >>"$0.log"', join(directory, name)])
}

/** The same service for clients and backends: routes by host and path, forwarding headers, retries, and a log in a file. */
function byHand(): string {
  const routes = join(directory, 'routes.map')
  writeFileSync(routes, names.map((name) => `${name}.example/ ${name}\n`).join(''))
  return ` retries 3
 option redispatch 1
 retry-on conn-failure empty-response
frontend http
 bind :${BY_HAND_PORT}
 log stdout format raw local0
 option httplog
 capture request header Host len 100
 capture request header User-Agent len 150
 http-request set-header X-Forwarded-For %[src]
 http-request set-header X-Real-IP %[src]
 http-request set-header X-Forwarded-Host %[req.hdr(host)]
 http-request set-header X-Forwarded-Proto http
 http-request set-header X-Forwarded-Port ${BY_HAND_PORT}
 http-request disable-l7-retry if METH_POST
 use_backend %[base,map_beg(${routes})]
${names.map((name) => `backend ${name}\n server one ${ADDRESS}:${BACKEND_PORT}`).join('\n')}`
}

async function requestsPerSecond(port: number): Promise<number> {
  const load = ['-t1', '-c32', `-d${seconds}s`, '-H', 'Host: h0.example', `http://${ADDRESS}:${port}/index.html`]
  const report = await runOrThrow('wrk', load, { timeoutMs: 60_000 })
  if (/Non-2xx|Socket errors/.test(report)) throw new Error(report)
  return Number(/^Requests\/sec: {1,20}([\d.]{1,20})/m.exec(report)?.[1])
}

await runOrThrow('ip', ['link', 'set', 'lo', 'up'])
const stage = await startStage()
const response = 'http-request return status 200 content-type text/plain lf-string %[dst]'
await startHaproxy('backend.cfg', `frontend backend\n bind :${BACKEND_PORT}\n ${response}`)
await startHaproxy('by-hand.cfg', byHand(), `${bufferSettings([]).join('\n')}\n`)
await forEachConcurrently(names, 16, (name) => stage.expose(name, BACKEND_PORT))
await forEachConcurrently(names, 16, async (name) => {
  const spec = { rules: [ruleOf(`${name}.example`, pathTo(name))] }
  await stage.admin.create(Ingress, { metadata: { name }, spec }, { namespace: 'default' })
})
const isPublished = async () =>
  (await stage.admin.list(Ingress)).items.every(({ status }) => status?.loadBalancer?.ingress)
await until(isPublished, { what: 'every Ingress has an address', timeoutMs: 30_000 })
for (const name of names.slice(-32))
  await until(async () => (await send(ADDRESS, `http://${name}.example/`)).status === 200, { what: name })

const workerPid = async () => /^Pid: \d+/m.exec(await sendCommand(`${stage.directory}/admin.sock`, 'show info'))?.[0]
const agent = new Agent({ keepAlive: true })
const workers = new Set([await workerPid()])
const changesMs: number[] = []
for (let at = 0; at < changeCount; at++) {
  const address = `10.77.0.${10 + at}`
  const startedMs = performance.now()
  await stage.setEndpoints('h0', [address])
  const isLive = async () => (await send(ADDRESS, 'http://h0.example/', { agent })).body === address || undefined
  await waitFor(isLive, { what: 'the new endpoint', timeoutMs: 30_000, everyMs: 2 })
  changesMs.push(performance.now() - startedMs)
  workers.add(await workerPid())
  await delay(100)
}

const rounds: Measured['rounds'][number][] = []
for (let at = 0; at < roundCount; at++) {
  const rates = new Map<number, number>()
  for (const port of at % 2 ? [80, BY_HAND_PORT] : [BY_HAND_PORT, 80]) rates.set(port, await requestsPerSecond(port))
  rounds.push({ builtIn: rates.get(80) ?? 0, byHand: rates.get(BY_HAND_PORT) ?? 0 })
}
console.log(JSON.stringify({ rounds, changesMs, reloads: workers.size - 1 } satisfies Measured))
process.exit()
