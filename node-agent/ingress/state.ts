/** What the rest of the product knows about the machine's proxy. */

export const PROXY_SERVICE = 'flotilla-ingress.service'
/** The configuration, keys and sockets. It is in memory, so that private keys never reach the disk. */
export const RUN_DIRECTORY = '/run/flotilla-ingress'

/** Becomes the Machine's `IngressReady` condition. */
export interface ProxyState {
  readonly status: 'True' | 'False'
  readonly reason: string
  readonly message: string
}

/** A cause that the user can fix. */
export class ProxyUnavailable extends Error {
  readonly reason: string

  constructor(reason: string, message: string) {
    super(message)
    this.reason = reason
  }
}
