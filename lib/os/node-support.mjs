/** The release schedule of Node.js. In JavaScript, because the packaging script runs without a build. */

/** LTS lines have even numbers. Line N is one from October of the year 2013 + N / 2, for two and a half years. */
export function findSupportProblem(version, now) {
  const today = now.toISOString().slice(0, 10)
  const year = 2013 + Number.parseInt(version, 10) / 2
  const endOfLife = `${year + 3}-04-30`
  if (!Number.isInteger(year) || today < `${year}-10`) return 'is not an LTS release'
  return today > endOfLife ? `reached its end of life on ${endOfLife} and gets no security fixes` : undefined
}
