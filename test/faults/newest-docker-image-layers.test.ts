// deadline: 180 s
/** Omitted layers in the containerd image store, and copies between the two stores. */
import { runImageLayersSuite } from '../suites/image-layers-suite.ts'
import { NEWEST_DOCKER, overlayPackages } from '../support/lab/debian-packages.ts'
import { moveToOwnNetwork } from '../support/lab/own-namespaces.ts'

overlayPackages(NEWEST_DOCKER)
moveToOwnNetwork()
runImageLayersSuite({ options: ['--feature', 'containerd-snapshotter=true'] })
