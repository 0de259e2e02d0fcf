/** The end of a transaction that has failed. It is separate from the executor, which a mere follower need not load. */
import { CommandFailure } from '../client/command-failure.ts'

/** Its messages say which changes remain. `Outdated` means that nothing was changed, and that a new plan may succeed. */
export class TransactionFailure extends CommandFailure {
  readonly outcome: 'Rejected' | 'Outdated' | 'Failed' | 'Reverted' | 'RevertFailed'

  constructor(outcome: TransactionFailure['outcome'], messages: readonly string[]) {
    super(messages)
    this.outcome = outcome
  }
}
