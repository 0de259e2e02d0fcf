/** The short form of test/integration/placement-problems.test.ts. */
import { placementProblemsSuite } from '../../../suites/placement-problems.ts'
import { inputCount } from '../../../support/inputs/input-counts.ts'

placementProblemsSuite('random placement problems', { problems: inputCount(1_500), seed: 6 })
