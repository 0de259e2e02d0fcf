/** Sends responses with a Content-Length, in one write. */
import type { IncomingMessage, ServerResponse } from 'node:http'
import { failure, failureBody } from './failure.ts'

/** A client that has not read its response by then is disconnected. */
const TAKE_TIMEOUT_MS = 60_000
const LARGE_BYTES = 64 * 1024

/** `body` is a byte string. `headers` alternates names and values. */
export function send(response: ServerResponse, status: number, headers: readonly string[], body: string): void {
  if (response.destroyed) return
  response.writeHead(status, [...headers, 'Content-Length', String(body.length)])
  response.end(body, 'latin1')
  if (body.length > LARGE_BYTES) disconnectSlowReader(response)
}

function disconnectSlowReader(response: ServerResponse): void {
  const timer = setTimeout(() => response.destroy(), TAKE_TIMEOUT_MS)
  timer.unref()
  response.once('close', () => clearTimeout(timer))
}

/** The headers that Go's http.Error sets. */
export const TEXT_HEADERS = ['Content-Type', 'text/plain; charset=utf-8', 'X-Content-Type-Options', 'nosniff']

/** Equivalent to Go's http.Error. */
export function sendText(response: ServerResponse, status: number, text: string, extra: readonly string[] = []): void {
  send(response, status, [...extra, ...TEXT_HEADERS], `${text}\n`)
}

export function sendNotFound(response: ServerResponse): void {
  sendText(response, 404, '404 page not found')
}

/** Rejects cross-origin browser requests, unknown Host names and expired certificates. */
export function refuseCaller(response: ServerResponse, why: string): void {
  send(response, 403, ['Content-Type', 'application/json'], failureBody(failure(110, why), 0))
}

/** Returns true if the method is allowed, and otherwise sends 405. */
export function allow(request: IncomingMessage, response: ServerResponse, methods: readonly string[]): boolean {
  if (methods.includes(request.method ?? '')) return true
  sendText(response, 405, 'Method Not Allowed', ['Allow', methods.join(',')])
  return false
}

export function sendMoved(request: IncomingMessage, response: ServerResponse, location: string): void {
  const { method } = request
  const hasType = method === 'GET' || method === 'HEAD'
  const shown = location.replace(/[&<>"']/g, (unit) => HTML[unit] ?? unit)
  const body = method === 'GET' ? `<a href="${shown}">Moved Permanently</a>.\n\n` : ''
  const headers = ['Location', location, ...(hasType ? ['Content-Type', 'text/html; charset=utf-8'] : [])]
  if (method === 'HEAD') response.writeHead(301, headers).end()
  else send(response, 301, headers, body)
}

/** Go's html escaping. */
const HTML: Readonly<Record<string, string>> = {
  '&': '&amp;',
  '<': '&lt;',
  '>': '&gt;',
  '"': '&#34;',
  "'": '&#39;',
}
