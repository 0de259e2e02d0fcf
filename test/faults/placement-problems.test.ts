/** Runs 10,000 random placement problems. The unit tests run 1,500 others. */
import { placementProblemsSuite } from '../suites/placement-problems.ts'

placementProblemsSuite('ten thousand placement problems', { problems: 10_000, seed: 7 })
