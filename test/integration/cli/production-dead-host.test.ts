// extended
/** `flotilla status --production` beside a machine that is still Ready, but drops every packet. */
import { once } from 'node:events'
import { connect } from 'node:net'
import { Worker } from 'node:worker_threads'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Machine } from '../../../crds/index.ts'
import { startControlPlane } from '../../support/api/control-plane.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { registerSimulatedMachine } from '../../support/fakes/simulated-machine.ts'

const test = suite('the production checks beside a dead host')
const ADDRESS = '127.0.0.1'
const BLOCKED_LISTENER = `
  const server = process.getBuiltinModule('node:net').createServer()
  server.listen({ host: '${ADDRESS}', port: 0, backlog: 1 }, () => {
    process.getBuiltinModule('node:worker_threads').parentPort.postMessage(server.address().port)
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0)
  })`

/** Linux drops the connection attempts to a listener whose backlog is full. */
async function startDeadPort(): Promise<AsyncDisposable & { readonly port: number }> {
  const worker = new Worker(BLOCKED_LISTENER, { eval: true, execArgv: [] })
  const [port] = (await once(worker, 'message')) as [number]
  const queued = [connect(port, ADDRESS), connect(port, ADDRESS)]
  await Promise.all(queued.map((socket) => once(socket, 'connect')))
  const stop = async (): Promise<void> => {
    for (const socket of queued) socket.destroy()
    await worker.terminate()
  }
  return { port, [Symbol.asyncDispose]: stop }
}

test('the server gives up after one connect timeout, and the checklist names the machine', async () => {
  await using plane = await startControlPlane({ controllers: false })
  await using dead = await startDeadPort()
  const body = { status: { agent: { address: ADDRESS, port: dead.port } } }
  await registerSimulatedMachine(plane.admin, 'm1', {})
  await plane.admin.patch(Machine, 'm1', { type: 'merge', subresource: 'status', body })

  const { stdout } = await runCommand(['status', '--production'], plane)
  // The command's own, longer timeouts have another message.
  assert.match(stdout, 'm1: its agent is unreachable')
})

test.run()
