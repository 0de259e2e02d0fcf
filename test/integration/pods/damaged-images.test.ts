// deadline: 120 s
/** Damaged images in Docker's classic image store. */
import { runDamagedImagesSuite } from '../../suites/damaged-images-suite.ts'
import { moveToOwnNetwork } from '../../support/lab/own-namespaces.ts'

moveToOwnNetwork()
runDamagedImagesSuite('overlay2')
