/** Three lab machines that serve a Deployment at pods.example and a unit at unit.example, and steady load on both. */
import { once } from 'node:events'
import { Agent } from 'node:http'
import { setTimeout as delay } from 'node:timers/promises'
import * as assert from 'uvu/assert'
import { WebSocket } from 'ws'
import { Deployment, Service } from '../../../crds/kubernetes/index.ts'
import { Ingress } from '../../../crds/kubernetes/network.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { publicAddressOf } from '../../../crds/machine/public-address.ts'
import { pathTo, ruleOf, send } from '../../support/ingress/objects.ts'
import { type LabFleet, startLabFleet } from '../../support/lab/lab-fleet.ts'
import { buildHostMountedPod, findNodeBinary } from '../../support/pods/host-mounted-pod.ts'
import { until } from '../../support/until.ts'

export const IN_DEFAULT = { namespace: 'default' }
export const SLOW = { timeoutMs: 120_000 }

/** Answers with its first argument, accepts WebSockets, and exits on SIGTERM without finishing anything. */
export const BACKEND = `
const [, word, address] = process.argv;
process.on('SIGTERM', () => process.exit());
require('http').createServer((_, response) => response.end(word)).on('upgrade', ({ headers }, socket) => {
  const key = headers['sec-websocket-key'] + '258EAFA5-E914-47DA-95CA-C5AB0DC85B11';
  const accept = require('crypto').createHash('sha1').update(key).digest('base64');
  socket.write(['HTTP/1.1 101 OK', 'Connection: upgrade', 'Upgrade: websocket', 'Sec-WebSocket-Accept: ' + accept, '', ''].join(String.fromCharCode(13, 10)));
  socket.on('error', () => {}).on('data', () => socket.write(Buffer.from([0x8a, 0])));
}).listen(8080, address)`.replaceAll('\n', ' ')

export interface IngressFleet {
  readonly lab: LabFleet
  /** Of m1, m2 and m3. */
  readonly addresses: readonly string[]
  /** The pod template of a release that answers with `word`. */
  template(word: string): Deployment['spec']['template']
}

/** `onStarted` receives the lab as soon as it needs stopping. */
export async function startIngressFleet(
  onStarted: (lab: LabFleet) => void,
  flags: readonly string[] = [],
): Promise<IngressFleet> {
  const lab = await startLabFleet(3, flags)
  onStarted(lab)
  const { admin } = lab.product
  const node = await findNodeBinary(lab)
  const template: IngressFleet['template'] = (word) => {
    const spec = buildHostMountedPod([node, '-e', BACKEND, word, '0.0.0.0'])
    const containers = spec.containers.map((each) => ({
      ...each,
      readinessProbe: { tcpSocket: { port: 8080 }, periodSeconds: 1, timeoutSeconds: 5 },
    }))
    return { metadata: { labels: { app: 'pods' } }, spec: { ...spec, containers, restartPolicy: 'Always' } }
  }
  const spec = { replicas: 3, selector: { matchLabels: { app: 'pods' } }, template: template('v1') }
  await admin.create(Deployment, { metadata: { name: 'pods' }, spec }, IN_DEFAULT)
  await lab.apply({
    'site.service': {
      service: [`ExecStart=${node} -e "${BACKEND}" unit 127.0.0.1`],
      xFleet: `MachineID=${lab.ids.m1}`,
      labels: { app: 'unit' },
      spec: { ports: [{ port: 8080, protocol: 'TCP' }] },
    },
  })
  for (const name of ['pods', 'unit']) {
    const ports = [{ port: 80, targetPort: 8080 }]
    await admin.create(Service, { metadata: { name }, spec: { selector: { app: name }, ports } }, IN_DEFAULT)
    const rules = [ruleOf(`${name}.example`, pathTo(name))]
    await admin.create(Ingress, { metadata: { name }, spec: { rules } }, IN_DEFAULT)
  }
  const published = async () => {
    const found = (await admin.get(Ingress, 'pods', IN_DEFAULT)).status?.loadBalancer?.ingress ?? []
    if (found.length === 3) return found.map(({ ip = '' }) => ip)
    throw new Error(await lab.kubectl('get', 'events', '--field-selector=involvedObject.kind=Ingress', '--no-headers'))
  }
  const sorted = await until(published, { what: 'three addresses', ...SLOW })
  // The machines get their addresses in any order.
  const addresses = (await admin.list(Machine)).items.map((machine) => publicAddressOf(machine) ?? '')
  assert.equal(addresses.toSorted(), sorted)
  await untilAnswered(addresses, 'http://unit.example/', 'unit')
  await untilAnswered(addresses, 'http://pods.example/', 'v1')
  return { lab, addresses, template }
}

export async function untilAnswered(addresses: readonly string[], url: string, body: string): Promise<void> {
  for (const address of addresses) {
    const check = async () => {
      const response = await send(address, url)
      return response.body === body || Promise.reject(new Error(`${response.status} ${response.body}`))
    }
    await until(check, { what: `${url} at ${address}`, ...SLOW })
  }
}

const PAUSE_MS = 20

/**
 * Runs `change` while every machine gets GETs, without client retries, over kept-alive and new connections, and holds a
 * WebSocket to the unit. Returns each distinct failure of a request or WebSocket, with its count.
 */
export async function failuresDuring({ addresses }: IngressFleet, change: () => Promise<unknown>): Promise<string[]> {
  const failures: string[] = []
  const sockets = addresses.map((address) => new WebSocket(`ws://${address}/`, { headers: { host: 'unit.example' } }))
  await Promise.all(sockets.map((socket) => once(socket, 'open')))
  for (const socket of sockets) socket.on('error', () => {}) // reported below
  const keptAlive = new Agent({ keepAlive: true })
  let [isRunning, count] = [true, 0]
  const load = async (address: string, url: string, agent: Agent | false): Promise<void> => {
    for (; isRunning; count++) {
      const outcome = await send(address, url, { agent }).then(({ status }) => status, String)
      if (outcome !== 200) failures.push(`${url} at ${address}: ${outcome}`)
      await delay(PAUSE_MS)
    }
  }
  const loads = addresses.flatMap((address) => [
    load(address, 'http://pods.example/', keptAlive),
    load(address, 'http://pods.example/', false),
    load(address, 'https://unit.example/', false),
  ])
  try {
    await change()
    for (const socket of sockets) {
      socket.ping(() => {})
      await once(socket, 'pong', { signal: AbortSignal.timeout(30_000) }).catch(() =>
        failures.push(`${socket.url} was cut`),
      )
    }
  } finally {
    isRunning = false
    await Promise.all(loads)
    keptAlive.destroy()
    for (const socket of sockets) socket.terminate()
  }
  console.log(`${count} requests, ${failures.length} failures`)
  return [...new Set(failures)].map(
    (failure) => `${failure} (${failures.filter((each) => each === failure).length} times)`,
  )
}
