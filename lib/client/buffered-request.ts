/**
 * One HTTP request whose response is read into memory. undici's `request` wraps every response in a stream, which costs
 * a busy controller more than the rest of the request.
 */
import type { Dispatcher } from 'undici'

export interface BufferedResponse {
  readonly statusCode: number
  readonly headers: Dispatcher.ResponseData['headers']
  readonly text: string
}

/**
 * The dispatcher limits the size of the response. If `signal` aborts while the request waits for a connection, it is never
 * sent, but the promise rejects only once it has one.
 */
export function sendBuffered(
  dispatcher: Dispatcher,
  url: string,
  options: Omit<Dispatcher.DispatchOptions, 'origin' | 'path'>,
  signal: AbortSignal,
): Promise<BufferedResponse> {
  return new Promise((resolve, reject) => {
    signal.throwIfAborted()
    const { origin, pathname, search } = new URL(url)
    const chunks: Buffer[] = []
    let head: Omit<BufferedResponse, 'text'> = { statusCode: 0, headers: {} }
    let started: Dispatcher.DispatchController | undefined
    const abort = () => started?.abort(signal.reason)
    signal.addEventListener('abort', abort)
    dispatcher.dispatch(
      { origin, path: pathname + search, ...options },
      {
        onRequestStart: (controller) => {
          started = controller
          if (signal.aborted) abort()
        },
        onResponseStart: (_, statusCode, headers) => {
          head = { statusCode, headers }
        },
        onResponseData: (_, chunk) => void chunks.push(chunk),
        onResponseEnd: () => {
          signal.removeEventListener('abort', abort)
          const bytes = (chunks.length === 1 && chunks[0]) || Buffer.concat(chunks)
          resolve({ statusCode: head.statusCode, headers: head.headers, text: bytes.toString() })
        },
        onResponseError: (_, error) => {
          signal.removeEventListener('abort', abort)
          reject(error)
        },
      },
    )
  })
}
