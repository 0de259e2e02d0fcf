/** The console's endpoint that rolls back a Compose project. Shared by the page and the server. */

/** POST takes a `RollbackRequest`, and returns a `RollbackResult`. */
export const ROLLBACK_PATH = '/compose-rollback'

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
