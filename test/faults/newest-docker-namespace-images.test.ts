// deadline: 180 s
/** The images of a namespace in the containerd image store. */
import { runNamespaceImagesSuite } from '../suites/namespace-images-suite.ts'
import { NEWEST_DOCKER, overlayPackages } from '../support/lab/debian-packages.ts'

overlayPackages(NEWEST_DOCKER)
runNamespaceImagesSuite({ options: ['--feature', 'containerd-snapshotter=true'] })
