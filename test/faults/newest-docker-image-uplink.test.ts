// deadline: 180 s
/** The bytes on the user's uplink, with BuildKit and the containerd image store. */
import { runImageUplinkSuite } from '../suites/image-uplink-suite.ts'
import { NEWEST_DOCKER, overlayPackages } from '../support/lab/debian-packages.ts'
import { moveToOwnNetwork } from '../support/lab/own-namespaces.ts'

overlayPackages(NEWEST_DOCKER, { name: 'docker-buildx-sid', suite: 'sid', packages: ['docker-buildx'] })
moveToOwnNetwork()
runImageUplinkSuite({ options: ['--feature', 'containerd-snapshotter=true'] })
