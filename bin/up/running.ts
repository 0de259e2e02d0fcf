/** The state that the steps of `up` share. */
import type { Logger } from 'pino'
import type { OidcFlags } from '../daemons/oidc-flags.ts'
import type { AuditFlags, ListenFlags } from '../daemons/server-flags.ts'
import type { ControllersFlags } from './controllers.ts'
import type { Progress } from './progress.ts'

export interface UpFlags extends ListenFlags, OidcFlags, AuditFlags, ControllersFlags {
  readonly machines?: number
  readonly here?: boolean
  readonly store: 'embedded' | 'etcd'
}

export interface Running {
  readonly flags: UpFlags
  readonly progress: Progress
  readonly teardown: Teardown
  readonly log: Logger
  readonly signal: AbortSignal
}

/** Runs cleanup steps in reverse order. A failed step does not prevent the others. */
interface Teardown {
  add(what: string, undo: () => Promise<void>): void
  run(): Promise<void>
}

export function createTeardown(log: Logger): Teardown {
  const steps: { readonly what: string; readonly undo: () => Promise<void> }[] = []
  return {
    add: (what, undo) => void steps.push({ what, undo }),
    run: async () => {
      for (const { what, undo } of steps.splice(0).toReversed())
        await undo().catch((error: unknown) => {
          process.exitCode = 1
          log.error({ err: error, what }, 'failed to stop cleanly; run "flotilla down" to clean up')
        })
    },
  }
}
