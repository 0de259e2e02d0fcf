/** The console's endpoints that run Compose commands. Shared by the page and the server. */

/** POST takes a `RollbackRequest`, and returns a `RollbackResult`. */
export const ROLLBACK_PATH = '/compose-rollback'

/** POST takes a `ServiceRequest`, and responds when the command has finished. */
export const SERVICE_PATH = '/compose-service'

export interface ServiceRequest {
  readonly namespace: string
  readonly service: string
  readonly action: 'stop' | 'start'
}

export interface RollbackRequest {
  readonly namespace: string
  /** The `version` of the preview that the user has confirmed. Without it, the request is a preview. */
  readonly confirmed?: string | undefined
}

export interface RollbackResult {
  /** Changes with each deployment and rollback of the project. */
  readonly version: string
  readonly output: string
}
