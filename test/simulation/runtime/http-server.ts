/** Hands requests to a Node.js HTTP server as if they had arrived over TLS with a client certificate. */
import { IncomingMessage, type Server, ServerResponse } from 'node:http'
import type { Socket } from 'node:net'
import { Duplex } from 'node:stream'
import { TLSSocket } from 'node:tls'

export interface HttpRequest {
  readonly method: string
  readonly path: string
  readonly headers: Readonly<Record<string, string>>
  readonly body?: string | null
}

export interface ResponseListener {
  onHead(statusCode: number, headers: Record<string, string>): void
  onData(chunk: Buffer): void
  onEnd(): void
  onError(error: Error): void
}

export const END_OF_HEAD = '\r\n\r\n'

export function connectionError(code: 'ECONNRESET' | 'ECONNREFUSED'): Error {
  return Object.assign(new Error(code), { code })
}

/** The server's end of a connection, which serves one request at a time. */
export class ServerSocket extends Duplex {
  readonly authorized = true
  readonly remoteAddress = '192.0.2.1'
  readonly #certificate: Buffer
  #listener: ResponseListener | undefined
  #hasSentHead = false

  constructor(certificate: Buffer) {
    super()
    this.#certificate = certificate
    this.once('close', () => this.#listener?.onError(connectionError('ECONNRESET')))
  }

  getPeerCertificate(): { readonly raw: Buffer } {
    return { raw: this.#certificate }
  }

  serve(server: Server, { method, path, headers, body }: HttpRequest, listener: ResponseListener): void {
    const socket = this as unknown as Socket
    const request = new IncomingMessage(socket)
    // HTTP/1.0 has no chunked encoding, so the body of the response needs no parser.
    Object.assign(request, { method, url: path, httpVersionMajor: 1, httpVersionMinor: 0, complete: true })
    request.headers = { ...headers, host: 'flotilla', 'content-length': String(Buffer.byteLength(body ?? '')) }
    request.rawHeaders = Object.entries(headers).flat()
    if (body) request.push(body)
    request.push(null)

    const response = new ServerResponse(request)
    response.sendDate = false
    response.assignSocket(socket)
    response.once('finish', () => {
      this.#listener = undefined
      response.detachSocket(socket)
      process.nextTick(() => response.emit('close'))
      listener.onEnd()
    })
    this.#listener = listener
    this.#hasSentHead = false
    server.emit('request', request, response)
  }

  override _read(): void {}

  override _write(chunk: Buffer, _encoding: string, done: () => void): void {
    const body = this.#hasSentHead ? chunk : this.#sendHead(chunk)
    if (body.length > 0) this.#listener?.onData(body)
    done()
  }

  /** Returns the bytes that follow the head. */
  #sendHead(chunk: Buffer): Buffer {
    const headBytes = chunk.indexOf(END_OF_HEAD)
    const [statusLine = '', ...lines] = chunk.toString('latin1', 0, headBytes).split('\r\n')
    const headers: Record<string, string> = {}
    for (const line of lines) {
      const colon = line.indexOf(':')
      headers[line.slice(0, colon).toLowerCase()] = line.slice(colon + 1).trim()
    }
    this.#hasSentHead = true
    this.#listener?.onHead(Number(statusLine.split(' ')[1]), headers)
    return chunk.subarray(headBytes + END_OF_HEAD.length)
  }
}

// The API server reads certificates only from instances of this class.
Object.defineProperty(TLSSocket, Symbol.hasInstance, { value: (socket: unknown) => socket instanceof ServerSocket })
