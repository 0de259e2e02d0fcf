import { unitDriverSuite } from '../../../suites/unit-driver-suite.ts'
import { type FakeUnitDriver, openFakeDriver } from '../../../support/fakes/fake-driver.ts'

unitDriverSuite('fake', {
  async open() {
    const driver: FakeUnitDriver = await openFakeDriver()
    return { driver, kill: driver.kill, isAlive: driver.isAlive }
  },
})
