// deadline: 600 s
/** The backups of loaded images, with the containerd image store and Debian 13's restic. */
import { NEWEST_DOCKER, overlayPackages } from '../support/lab/debian-packages.ts'
import { expectTestsToPass } from '../support/processes/nested-run.ts'
import { suiteOf } from '../support/requirements.ts'

overlayPackages(NEWEST_DOCKER, { name: 'restic-trixie', suite: 'trixie', packages: ['restic'] })

const test = suiteOf('the containerd image store and restic 0.18', {
  needs: ['root', 'docker', 'namespaces', 'iproute2', 'restic', 'rclone', 'dpkg'],
})

test('the tests of image backups pass', async () => {
  process.env.FLOTILLA_TEST_IMAGE_STORE = 'containerd'
  await expectTestsToPass('test/integration/pods/image-backups')
})

test.run()
