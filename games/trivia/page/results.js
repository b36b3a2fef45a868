// The file of results. No room has all rows, so this page sorts them. "gamed show export" makes the same file, in show/ranking.go.
import { letters, name, topic } from "./common.js";

const UNRANKED = -1;
const FINALIST_BONUS = 1e9; // more than any points

/** Returns the answer to the event "questions", with the questions of all its pages. */
export async function fetchQuestions(game) {
  const all = await game.call(topic, "questions");
  while (all.questions.length < all.of) {
    const page = await game.call(topic, "questions", { after: all.questions.length });
    if (page.version !== all.version) return fetchQuestions(game);
    all.questions.push(...page.questions);
  }
  return all;
}

export async function downloadResults(game) {
  const { questions } = await fetchQuestions(game);
  const { claims = [] } = await game.call(topic, "status");
  const pages = [];
  for (let page = { next: {} }; page.next; pages.push(page)) page = await fetchExportPage(game, page.next);

  const lines = pages.flatMap(({ csv }) => csv.split("\n")).filter(Boolean);
  saveCSV(`${name}.csv`, rankResults(lines, questions, claims));
  return { isIncomplete: pages.some((page) => page.incomplete) };
}

export function saveCSV(fileName, lines) {
  saveFile(fileName, ["\ufeff"].concat(lines), "text/csv"); // the mark tells Excel that the file is UTF-8
}

export function saveFile(download, parts, type) {
  const href = URL.createObjectURL(new Blob(parts, { type }));
  Object.assign(document.createElement("a"), { href, download }).click();
}

// A call is aborted if its island's bridge does not answer in time. A page may be asked for again.
async function fetchExportPage(game, cursor, tries = 5) {
  try {
    return await game.call(topic, "export", cursor);
  } catch (error) {
    if (error.code !== "aborted" || tries === 1) throw error;
    return fetchExportPage(game, cursor, tries - 1);
  }
}

function rankResults([header, ...lines], questions, claims) {
  const claimByPlayer = new Map(claims.map(({ player, claim }) => [player, claim]));
  const rows = lines.map((line) => parseRow(line, questions)).sort((a, b) => b.score - a.score);
  let rank;
  const ranked = rows.map(({ line, score, texts }, i) => {
    if (score !== rows[i - 1]?.score) rank = score === UNRANKED ? "" : i + 1;
    const claim = claimByPlayer.get(line.split(",", 1)[0].replace(/^'/, "")) || "";
    return `${line},${claim},${rank},${texts}\n`;
  });
  return [`${header},claim_code,rank,${questions.map(({ text }, i) => quoteCell(`${i + 1}. ${text}`)).join(",")}\n`].concat(ranked);
}

// The cells are counted from the end, because only a nickname can have a comma.
function parseRow(line, questions) {
  const [role, points, , ...cells] = line.split(",").slice(-3 - 5 * questions.length);
  const texts = questions.map(({ choices }, q) => cells[4 * q] && quoteCell(choices[letters.indexOf(cells[4 * q])])).join(",");
  let score = Number(points) || questions.filter((_, q) => cells[4 * q + 1] === "1").length;
  if (["winner", "finalist", "placed"].includes(role)) score = FINALIST_BONUS + Number(points);
  if (["banned", "unreachable"].includes(role)) score = UNRANKED;
  return { line, score, texts };
}

// Keeps a text on one line, and keeps a spreadsheet from running it.
function quoteCell(text) {
  const harmless = text.replace(/[\r\n\t]+/g, " ").replace(/(^|;)([ "]*[=+@-])/g, "$1'$2");
  return `"${harmless.replaceAll('"', '""')}"`;
}
