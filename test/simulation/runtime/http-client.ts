/** Takes the place of the API client's undici dispatcher, and sends its requests over the simulated network. */
import type { Server } from 'node:http'
import { PassThrough } from 'node:stream'
import { text } from 'node:stream/consumers'
import type { Dispatcher } from 'undici'
import { connectionError, type HttpRequest, type ResponseListener, ServerSocket } from './http-server.ts'
import { kernel, type SimulatedProcess } from './kernel.ts'
import { Channel, type Network } from './network.ts'

export interface Endpoint {
  readonly process: SimulatedProcess
  readonly http: Server
}

type Cancel = (reason: Error) => void

export class SimulatedDispatcher {
  readonly #process = kernel.current
  readonly #network: Network
  readonly #certificate: Buffer
  readonly #findEndpoint: () => Endpoint | undefined
  readonly #idleSockets = new WeakMap<Endpoint, ServerSocket[]>()
  readonly #watches = new Set<Cancel>()

  constructor(network: Network, certificate: Buffer, findEndpoint: () => Endpoint | undefined) {
    this.#network = network
    this.#certificate = certificate
    this.#findEndpoint = findEndpoint
  }

  /** Sends a request with a buffered response. */
  dispatch(request: HttpRequest, handler: Required<Dispatcher.DispatchHandler>): void {
    const abort = this.#exchange(request, {
      onHead: (statusCode, headers) => handler.onResponseStart(controller, statusCode, headers),
      onData: (chunk) => handler.onResponseData(controller, chunk),
      onEnd: () => handler.onResponseEnd(controller, {}),
      onError: (error) => handler.onResponseError(controller, error),
    })
    const controller = { abort } as Dispatcher.DispatchController
    handler.onRequestStart(controller, undefined)
  }

  openWatch(request: HttpRequest, signal: AbortSignal): Promise<object> {
    return new Promise((resolve, reject) => {
      signal.throwIfAborted()
      const stream = new PassThrough().on('error', reject)
      const body = Object.assign(stream, { text: () => text(stream) })
      const cancel = this.#exchange(request, {
        onHead: (statusCode, headers) => resolve({ statusCode, headers, body }),
        onData: (chunk) => stream.write(chunk),
        onEnd: () => stream.end(),
        onError: (error) => stream.destroy(error),
      })
      this.#watches.add(cancel)
      stream.once('close', () => this.#watches.delete(cancel))
      signal.addEventListener('abort', () => cancel(signal.reason))
    })
  }

  resetWatches(): void {
    for (const cancel of this.#watches) cancel(connectionError('ECONNRESET'))
  }

  #exchange(request: HttpRequest, listener: ResponseListener): Cancel {
    const client = this.#process
    const endpoint = this.#findEndpoint()
    if (!endpoint?.process.isAlive) {
      client.post(1, () => listener.onError(connectionError('ECONNREFUSED')))
      return listener.onError
    }
    const idleSockets = this.#idleSockets.get(endpoint) ?? []
    this.#idleSockets.set(endpoint, idleSockets)
    const socket = idleSockets.pop() ?? new ServerSocket(this.#certificate)
    const toServer = new Channel(this.#network, client, endpoint.process)
    const toClient = new Channel(this.#network, endpoint.process, client)
    const [path, query] = request.path.split('?')
    if (new URLSearchParams(query).has('watch')) toClient.watch = `${client.name} ${path}`
    let isOpen = true

    const close = (): void => {
      isOpen = false
      client.exitListeners.delete(hangUp)
      endpoint.process.exitListeners.delete(reset)
    }
    const hangUp = (): void => {
      close()
      if (!this.#network.connects(client)) toServer.dropPending()
      toServer.sendFromKernel(() => setImmediate(() => socket.destroy()))
    }
    const cancel: Cancel = (reason) => {
      if (!isOpen) return
      hangUp()
      listener.onError(reason)
    }
    const reset = (): void => toClient.sendFromKernel(() => cancel(connectionError('ECONNRESET')))
    const finish = (): void => {
      close()
      idleSockets.push(socket)
      listener.onEnd()
    }
    const reply = (message: () => void): void => toClient.send(() => isOpen && message())

    client.exitListeners.add(hangUp)
    endpoint.process.exitListeners.add(reset)
    toServer.send(() =>
      socket.serve(endpoint.http, request, {
        onHead: (statusCode, headers) => reply(() => listener.onHead(statusCode, headers)),
        onData: (chunk) => reply(() => listener.onData(chunk)),
        onEnd: () => reply(finish),
        onError: reset,
      }),
    )
    return cancel
  }
}
