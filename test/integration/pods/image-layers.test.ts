// deadline: 120 s
/** Omitted layers in the classic image store. */
import { runImageLayersSuite } from '../../suites/image-layers-suite.ts'
import { moveToOwnNetwork } from '../../support/lab/own-namespaces.ts'

moveToOwnNetwork()
runImageLayersSuite()
