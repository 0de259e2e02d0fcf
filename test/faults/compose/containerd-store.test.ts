// deadline: 400 s
/** Builds and pulls, with BuildKit and the containerd image store of Debian's newest Docker, as in Docker Desktop. */
import { USER_DOCKER_REQUIREMENTS } from '../../support/compose/compose.ts'
import { NEWEST_DOCKER, overlayPackages } from '../../support/lab/debian-packages.ts'
import { expectTestsToPass } from '../../support/processes/nested-run.ts'
import { suiteOf } from '../../support/requirements.ts'

overlayPackages(NEWEST_DOCKER, { name: 'docker-buildx-sid', suite: 'sid', packages: ['docker-buildx'] })

const test = suiteOf('the containerd image store', { needs: ['lab', ...USER_DOCKER_REQUIREMENTS] })

test('the tests of builds pass', async () => {
  process.env.FLOTILLA_TEST_IMAGE_STORE = 'containerd'
  await expectTestsToPass('test/integration/compose/build')
})

test('the tests of pulls pass', async () => {
  process.env.FLOTILLA_TEST_IMAGE_STORE = 'containerd'
  await expectTestsToPass('test/integration/compose/pulls')
})

test.run()
