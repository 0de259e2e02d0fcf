/** Downloads the packages of the fresh-clone tests in advance, because `npm test` ignores NODE_EXTRA_CA_CERTS. */
import { cacheLockedPackages } from '../support/fresh-clone/checkout.ts'

const { directory } = await cacheLockedPackages()
console.log(`the locked packages are in ${directory}`)
