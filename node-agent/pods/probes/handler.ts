/** The exec, httpGet, tcpSocket and grpc handlers of probes and lifecycle hooks, evaluated by the kubelet's rules. */
import { connect } from 'node:net'
import { bracketed } from '../../../lib/http/host.ts'
import { DeadlineError, withDeadline } from '../../../lib/time/deadline.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { type Engine, EngineUnavailableError } from '../engine.ts'
import type { PodContainer } from '../plan.ts'
import { get } from './http.ts'
import type { Outcome } from './probe.ts'

export type Handler = Pick<NonNullable<PodContainer['livenessProbe']>, 'exec' | 'httpGet' | 'tcpSocket' | 'grpc'>

export interface HandlerTarget {
  readonly id: string
  readonly container: Pick<PodContainer, 'name' | 'ports'>
  readonly address: string
}

/** A running container. */
export interface Target extends HandlerTarget {
  readonly container: PodContainer
}

/**
 * Settles within the timeout. Returns undefined if the result is unknown because Docker is unavailable or `signal`
 * fired.
 */
export async function runHandler(
  handler: Handler,
  target: HandlerTarget,
  engine: Pick<Engine, 'run'>,
  timeoutMs: number,
  signal: AbortSignal,
): Promise<Outcome | undefined> {
  try {
    return await withDeadline(signal, timeoutMs, (stop) => dispatchHandler(handler, target, engine, timeoutMs, stop))
  } catch (error) {
    if (signal.aborted || error instanceof EngineUnavailableError) return undefined
    const seconds = timeoutMs / 1_000
    if (error instanceof DeadlineError)
      return failedOutcome(`${describeHandler(handler, target)}: timed out after ${seconds}s`)
    return failedOutcome(`${describeHandler(handler, target)}: ${errorMessage(error)}`)
  }
}

function failedOutcome(message: string): Outcome {
  return { isSuccess: false, message }
}

async function dispatchHandler(
  { exec, httpGet, tcpSocket, grpc }: Handler,
  target: HandlerTarget,
  engine: Pick<Engine, 'run'>,
  timeoutMs: number,
  signal: AbortSignal,
): Promise<Outcome> {
  if (exec) {
    const { exitCode, output } = await engine.run(target.id, exec.command ?? [], timeoutMs, signal)
    return { isSuccess: exitCode === 0, message: output }
  }
  if (httpGet) return get(urlOf(httpGet, target), httpGet.httpHeaders ?? [], timeoutMs, signal)
  if (tcpSocket) return open(tcpSocket.host || target.address, portOf(tcpSocket.port, target), signal)
  if (!grpc) throw new Error('no supported handler is set')
  // Loaded lazily: most machines never need it.
  const { checkHealth } = await import('./grpc.ts')
  return checkHealth(`${bracketed(target.address)}:${grpc.port}`, grpc.service ?? '', timeoutMs, signal)
}

function describeHandler({ exec, httpGet, tcpSocket, grpc }: Handler, target: HandlerTarget): string {
  if (exec) return `command ${JSON.stringify((exec.command ?? []).join(' '))}`
  const declared = (httpGet ?? tcpSocket ?? grpc)?.port
  const port = target.container.ports?.find(({ name }) => name === declared)?.containerPort ?? declared
  if (httpGet)
    return `Get "${httpGet.scheme === 'HTTPS' ? 'https' : 'http'}://${httpGet.host || target.address}:${port}${httpGet.path ?? '/'}"`
  return `dial tcp ${tcpSocket?.host || target.address}:${port}`
}

function urlOf({ scheme, host, port, path = '/' }: NonNullable<Handler['httpGet']>, target: HandlerTarget): URL {
  const origin = `${scheme === 'HTTPS' ? 'https' : 'http'}://${bracketed(host || target.address)}:${portOf(port, target)}`
  return new URL(origin + (path.startsWith('/') ? path : `/${path}`))
}

function portOf(port: string | number, { container }: HandlerTarget): number {
  const number = /^\d+$/.test(String(port))
    ? Number(port)
    : container.ports?.find(({ name }) => name === port)?.containerPort
  if (number === undefined) throw new Error(`container ${container.name} has no port named ${port}`)
  return number
}

function open(host: string, port: number, signal: AbortSignal): Promise<Outcome> {
  return new Promise((resolve, reject) => {
    const socket = connect({ host, port, signal })
    socket.on('error', reject).once('connect', () => {
      socket.destroy()
      resolve({ isSuccess: true, message: '' })
    })
  })
}
