/** Prints one line for each requirement of the tests that this host does not meet. `.ci/install --release` calls it. */
import { unmetRequirements } from '../support/requirements.ts'

for (const reason of unmetRequirements()) console.log(reason)
