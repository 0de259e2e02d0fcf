// deadline: 120 s
/** Damaged images in the containerd image store. */
import { runDamagedImagesSuite } from '../suites/damaged-images-suite.ts'
import { NEWEST_DOCKER, overlayPackages } from '../support/lab/debian-packages.ts'
import { moveToOwnNetwork } from '../support/lab/own-namespaces.ts'

overlayPackages(NEWEST_DOCKER)
moveToOwnNetwork()
runDamagedImagesSuite('containerd')
