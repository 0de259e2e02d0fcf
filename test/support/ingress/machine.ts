/**
 * Runs the agent's ingress proxy without systemd, and reports it on the Machine. Its access logs and
 * metrics are served on port 10250 of the loopback address. Arguments: name, kubeconfig, data directory.
 */
import { createServer } from 'node:http'
import pino from 'pino'
import { Machine } from '../../../crds/machine/machine.ts'
import { limiter } from '../../../lib/async/limiter.ts'
import { connect } from '../../../lib/client/client.ts'
import { createRecorder } from '../../../lib/controller/events.ts'
import { group } from '../../../lib/controller/runnable.ts'
import { INGRESS_READY } from '../../../lib/domain/ingress/class.ts'
import { BackendMonitor } from '../../../node-agent/ingress/backend-monitor.ts'
import { ingressRunnable } from '../../../node-agent/ingress/index.ts'
import type { ProxyState } from '../../../node-agent/ingress/state.ts'
import { Traffic } from '../../../node-agent/ingress/traffic.ts'
import { render } from '../../../node-agent/monitoring/exposition.ts'
import { ingressLogHandler } from '../../../node-agent/server/log.ts'
import { SERVICE_NETWORK } from '../network/service-network.ts'

const [name = '', kubeconfigPath = '', dataDir = ''] = process.argv.slice(2)
const log = pino({ level: 'info' })
const client = connect({ kubeconfigPath })
const events = createRecorder({ client, component: 'flotilla-agent', host: name, log })
const inOrder = limiter(1)
const onState = (state: ProxyState | null): void => {
  const ready = { type: 'Ready', status: 'True', reason: 'AgentReady', message: '' }
  const conditions = [ready, ...(state ? [{ type: INGRESS_READY, ...state }] : [])]
  const lastTransitionTime = new Date().toISOString()
  const body = { status: { conditions: conditions.map((each) => ({ ...each, lastTransitionTime })) } }
  void inOrder(() => client.patch(Machine, name, { type: 'merge', subresource: 'status', body }))
}
const stopping = new AbortController()
process.once('SIGTERM', () => stopping.abort())
const traffic = new Traffic(dataDir)
createServer(({ url = '' }, response) => {
  const sendLog = ingressLogHandler(traffic, new URL(url, 'http://agent'))
  if (sendLog) void sendLog(response, stopping.signal)
  else response.end(render(traffic.metrics()))
})
  .listen(10_250, '127.0.0.1')
  .unref()
const ingress = ingressRunnable({
  client,
  machineName: name,
  driver: { kind: 'process' },
  network: { localRange: () => true, services: () => SERVICE_NETWORK, ranges: () => [], machines: () => new Map() },
  dataDir,
  events,
  traffic,
  backends: new BackendMonitor(),
  onFailedBackends: () => {},
  onState,
  log,
})
await group('machine', [events, ingress]).start(stopping.signal)
await client.close()
