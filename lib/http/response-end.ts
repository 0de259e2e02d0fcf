import type { IncomingMessage, ServerResponse } from 'node:http'

/** Stands for a client that disconnected before the response, as in nginx. */
const CLIENT_GONE = 499

/** Calls `onEnd` exactly once, with the status code, when the response is complete or its connection closes. */
export function onResponseEnd(
  { socket }: IncomingMessage,
  response: ServerResponse,
  onEnd: (code: number) => void,
): void {
  // A pipelined response that still waits for the socket gets no event when the client disconnects.
  const isQueued = response.socket === null
  let hasEnded = false
  const end = (): void => {
    if (hasEnded) return
    hasEnded = true
    if (isQueued) socket.off('close', end)
    onEnd(response.headersSent ? response.statusCode : CLIENT_GONE)
  }
  response.on('close', end)
  if (!isQueued) return
  socket.setMaxListeners(0)
  socket.on('close', end)
}
