import { openMemoryStore } from '../../../../api-server/store/memory.ts'
import { storeSuite } from '../../../suites/store-suite.ts'
import { inputCount } from '../../../support/inputs/input-counts.ts'

storeSuite({ name: 'memory', open: async (options) => openMemoryStore(options), modelRuns: inputCount(150) })
