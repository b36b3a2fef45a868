// Quizzes as files: the download, the sample and the template. A download is gamed's own JSON, with the uploaded pictures in "files".
// internal/show/showfile reads it for the command.
import { letters, name, t } from "./common.js";
import { saveCSV, saveFile } from "./results.js";

// The options that a file can have. The show's code and hosts stay out, because hosts pass files on.
const OPTIONS = ["title", "kind", "lives", "places", "prize", "pause", "delay", "speed", "flat", "grace", "shuffle", "shuffle_choices",
  "blocked_words", "color", "hide_leaderboard"];
const SAMPLE_ANSWERS = { samplePlanet: [2], sampleOctopus: [0], samplePrime: [1, 3], samplePoll: [], sampleOcean: [1] };

export const rightChoicesOf = (question) => (question.poll ? [] : question.answers || [question.answer]);

export async function downloadQuiz({ settings = {}, questions }) {
  const files = {};
  const embed = async (address) => {
    const id = address?.match(/\/pictures\/([0-9a-f]{32})$/)?.[1];
    if (id) files[id] ??= await fetchPicture(id);
    return (files[id] ? id : address) || undefined;
  };

  const { read = 0, filter = false, auto_close = false } = settings; // a file without them gets other defaults
  const options = Object.fromEntries(OPTIONS.map((key) => [key, settings[key]]));
  const quiz = { ...options, read, filter, auto_close, logo: await embed(settings.logo), questions: [], files };
  for (const question of questions) {
    const { text, choices, poll, seconds, picture, alt, explanation } = question;
    quiz.questions.push({ text, choices, answers: rightChoicesOf(question), poll, seconds, picture: await embed(picture), alt, explanation });
  }
  saveFile(`${settings.title || name}.json`, [JSON.stringify(quiz, null, 2)], "application/json");
}

// Returns base64, or undefined if this server does not have the picture.
async function fetchPicture(id) {
  const response = await fetch(`../pictures/${id}`).catch(() => null);
  if (response?.status === 404) return undefined;
  if (!response?.ok) throw new Error(t("pictureUnavailable"));
  return btoa(Array.from(new Uint8Array(await response.arrayBuffer()), (byte) => String.fromCharCode(byte)).join(""));
}

/** Separates a downloaded quiz from its pictures. Any other file stays as it is, and the server reports what is wrong with it. */
export async function unpackQuiz(file) {
  const toPicture = ([id, data]) => Object.assign(new File([Uint8Array.from(atob(data), (c) => c.charCodeAt(0))], id), { isScaled: true });
  try {
    const { files, ...quiz } = /\.json$/i.test(file.name) ? JSON.parse(await file.text()) : {};
    if (files) return { content: new Blob([JSON.stringify(quiz, null, 2)]), embedded: Object.entries(files).map(toPicture) };
  } catch (error) {
    console.warn(error);
  }
  return { content: file, embedded: [] };
}

export function buildSample(seconds) {
  return Object.entries(SAMPLE_ANSWERS).map(([key, answers]) => {
    const [text, ...choices] = t(key).split(";");
    return { text, choices, seconds, ...(answers.length ? { answers } : { poll: true }) };
  });
}

// The template names correct answers by letters, which cannot be counted from 0.
export function downloadTemplate(seconds) {
  const header = ["Question", "Answer A", "Answer B", "Answer C", "Answer D", "Time limit", "Correct answer", "Explanation", "Picture"];
  const rows = buildSample(seconds).map(({ text, choices: [a, b, c, d], answers }) =>
    [text, a, b, c, d, seconds, answers?.map((i) => letters[i]).join(" ") || "poll", "", ""]);
  const separator = (1.5).toLocaleString().includes(",") ? ";" : ","; // as Excel expects it
  saveCSV("template.csv", [header, ...rows].map((cells) => `${cells.join(separator)}\r\n`));
}
