// The editor on the host's page. It has either the questions of the open show, whose room takes each change at once, or a draft of the
// next show. The draft stays in this browser until the host opens its lobby.
import { $, addTexts, dotted, element, isNew, letters, name, openStore, sleep, t, topic, write } from "./common.js";
import { editorLanguages } from "./editor-texts.js";
import { buildSample, downloadQuiz, downloadTemplate, rightChoicesOf, unpackQuiz } from "./quizfile.js";
import { downloadResults, fetchQuestions } from "./results.js";
import { importQuestions, uploadFile, uploadPicture } from "./upload.js";

const DEFAULT_SECONDS = 20;
const DOUBLE_TAP_MS = 500;
const MAX_WARNINGS = 100; // that the room keeps
const MAX_WARNING_BYTES = 400;
const COLUMN_MEANINGS = ["", "question", "choice", "right", "correct", "time", "explanation", "picture", "alt"];
// For a show that no command has prepared. They are those of "gamed show start".
const DEFAULT_SETTINGS = {
  kind: "points", prize: 0, pause: 3, manual: true, approval: true, export: true, lobby: true, filter: true, read: 3, auto_close: true,
};

const store = openStore("localStorage");
const draftKey = `draft ${name}`;
let game;
let status;
let live = null; // the answer to "questions"
let draft = JSON.parse(store.get(draftKey)); // {settings, questions, warnings}, or null
let source = null; // {id, name, pictures, columns?, hasHeadings?, answers?, draw?}: the uploaded file, and how to read it
let openChoice = ""; // the card in which the host says more about that file: "mapping", "doubt" or "bank"
let edited = null; // {index, version, picture}: the question in the form

const isRunning = () => !["lobby", "over"].includes(status.stage.phase);
const isDrafting = () => Boolean(draft) && !isRunning();
const shownList = () => (isDrafting() ? draft : live);
const lacksPicture = ({ picture }) => Boolean(picture) && !/:\/\/|^data:|^\.\.\/pictures\/[0-9a-f]{32}$/.test(picture);

addTexts(editorLanguages);
for (const e of document.querySelectorAll("[data-editor-text]")) e.textContent = t(e.dataset.editorText);

/** Follows the host's status. The editor opens by itself only when there is no show: it has the solutions, and may be projected. */
export function drawEditor(connection, now) {
  game = connection;
  status = now;
  const { phase, of, q, opened_at, finishing } = status.stage;
  write("edit", t(phase === "over" ? "nextShow" : "allQuestions"));
  if (!isNew("editor", phase, of, q, opened_at, finishing)) return;

  if (!of) $("edit").click();
  else if (draft && !draft.isChanged && phase === "lobby") $("editor").close(); // a command has opened a show
  else if ($("editor").open && !$("editorBody").disabled) reloadQuestions().then(drawList, console.error);
}

async function reloadQuestions() {
  live = await fetchQuestions(game);
}

// Runs one action at a time, so that a second tap does nothing.
async function perform(action, noteID = "editorNote") {
  const fieldsets = [$("editorBody"), $("questionBody")];
  if (fieldsets[0].disabled) return;

  const focused = document.activeElement;
  for (const fieldset of fieldsets) fieldset.disabled = true;
  write(noteID, t("working"));
  try {
    write(noteID, await action());
  } catch (error) {
    write(noteID, error.code ? t("refused", { reason: error.message }) : error.message);
    $(noteID).scrollIntoView({ block: "nearest" });
  }

  for (const fieldset of fieldsets) fieldset.disabled = false;
  saveDraft();
  if (live) drawList();
  if (openChoice === "doubt") $("doubtHeading").focus();
  else if (document.activeElement === document.body) focused.focus({ preventScroll: true });
}

function saveDraft() {
  store.set(draftKey, draft?.isChanged ? JSON.stringify(draft) : null);
}

function newDraft(questions = []) {
  return { settings: { ...(live.settings || DEFAULT_SETTINGS), pages: true }, questions, warnings: [] };
}

$("edit").onclick = () => {
  if (!$("editor").open) $("editor").showModal();
  perform(async () => {
    await reloadQuestions();
    if (!draft?.isChanged) draft = !live.of || status.stage.phase === "over" ? newDraft() : null;
  });
};
$("closeEditor").onclick = () => $("editor").close();

// ---- the list ----

function drawList() {
  const { questions } = shownList();
  const warnings = listWarnings();
  const isEnding = status.stage.finishing || ["judging", "approval", "paying", "over"].includes(status.stage.phase);
  const firstEditable = isDrafting() ? 0 : isEnding ? Infinity : status.stage.q;
  const offered = {
    source: !isRunning(),
    sample: isDrafting() && !questions.length && !live.of && !openChoice,
    template: isDrafting() && !questions.length,
    saveQuiz: questions.length || live.of,
    mapping: openChoice === "mapping",
    doubt: openChoice === "doubt",
    bank: openChoice === "bank" && !isRunning(),
    settings: isDrafting() && questions.length,
    findings: warnings.length,
    addQuestion: firstEditable <= questions.length,
    reuse: isDrafting() && !questions.length && live.of,
    discard: isDrafting() && draft.isChanged,
  };
  for (const [id, isOffered] of Object.entries(offered)) $(id).hidden = !isOffered;

  $("source").classList.toggle("large", !questions.length && !openChoice);
  write("editorHeading", dotted(isDrafting() && t(live.of ? "nextShow" : "newShow"), questions.length && t("questions", { n: questions.length })));
  $("warnings").replaceChildren(...warnings.map((text) => element("li", text)));
  if (isNew("questionList", questions, firstEditable)) {
    $("questionList").replaceChildren(...questions.map((question, index) => buildLine(question, index, index >= firstEditable)));
  }
  if (isDrafting()) drawSettings(draft.settings);
}

function listWarnings() {
  const { questions, warnings = [] } = shownList();
  const describe = (question, i) => (lacksPicture(question) ? t("missingPicture", { q: i + 1, name: question.picture }) : []);
  return isDrafting() ? warnings.concat(questions.flatMap(describe)) : warnings;
}

function buildLine(question, index, isEditable) {
  const line = element("li", "", "card");
  const facts = dotted(String(index + 1), t("nSeconds", { n: question.seconds }), question.poll && t("isPoll"));
  line.append(element("p", facts), element("h3", question.text));
  if (question.picture && !lacksPicture(question)) {
    line.append(Object.assign(new Image(), { loading: "lazy", src: question.picture, alt: question.alt || "" }));
  }

  const choices = element("ul", "");
  question.choices.forEach((text, i) => {
    const isRight = rightChoicesOf(question).includes(i);
    choices.append(element("li", `${isRight ? "✓" : letters[i]}  ${text}`, isRight ? "right" : ""));
  });
  line.append(choices, element("p", question.explanation || ""));
  if (!isEditable) return line;

  const remove = () => {
    if (confirm(t("confirmDelete", { q: index + 1 }))) perform(() => saveQuestion({ index, version: shownList().version }));
  };
  const buttons = element("div", "", "buttons");
  buttons.append(
    Object.assign(element("button", t("editQuestion"), "change"), { onclick: () => openForm(index) }),
    Object.assign(element("button", t("deleteQuestion"), "danger"), { onclick: remove })
  );
  line.append(buttons);
  return line;
}

// Without a question it removes the one at the index. A draft has no version.
async function saveQuestion({ index, version }, question) {
  if (!version) {
    draft.questions.splice(index, 1, ...(question ? [question] : []));
    draft.isChanged = true;
    openChoice = ""; // reading the file again would undo this edit
  } else {
    await game.call(topic, "edit", { version, q: index + 1, question }).finally(reloadQuestions);
  }
}

$("addQuestion").onclick = () => openForm(shownList().questions.length);
$("reuse").onclick = () => perform(() => {
  draft = newDraft([...live.questions]);
});
$("sample").onclick = () => perform(() => {
  draft = { ...newDraft(buildSample(live.seconds || DEFAULT_SECONDS)), isChanged: true };
  draft.settings.title ||= t("sampleTitle");
});
$("template").onclick = () => downloadTemplate(DEFAULT_SECONDS);
$("saveQuiz").onclick = () => perform(() => downloadQuiz(isDrafting() && draft.questions.length ? finishDraft() : live));
$("discard").onclick = () => {
  if (!confirm(t("confirmDiscard"))) return;
  draft = null;
  openChoice = "";
  $("edit").click();
};

// ---- files ----

$("files").onchange = () => {
  const files = [...$("files").files];
  const pictures = files.filter((file) => file.type.startsWith("image/"));
  const [file, ...others] = files.filter((file) => !pictures.includes(file));
  $("files").value = ""; // or the same file could not be chosen again
  if (file && draft?.isChanged && draft.questions.length && !confirm(t("confirmDiscard"))) return;

  perform(async () => {
    if (others.length) throw new Error(t("oneFile"));
    if (!file) return attachPictures(pictures);
    openChoice = "";
    const { content, embedded } = await unpackQuiz(file);
    return readFile({ id: await uploadFile(game, content), name: file.name, pictures: pictures.concat(embedded) });
  });
};

async function readFile(file) {
  const { show, defaults, warnings = [], error, table, doubt } = await importQuestions(file, live.seconds);
  source = file;
  if (table || doubt) {
    openChoice = table ? "mapping" : "doubt";
    return table ? drawColumns(table) : drawDoubt(doubt);
  }
  if (show.questions?.length) openChoice = "bank"; // also with the error that there are too many
  if (error) throw new Error([`${file.name}: ${error}`, ...warnings].join("\n"));

  const { questions, ...options } = show;
  draft = { ...newDraft(questions), warnings, isChanged: true };
  for (const key of Object.keys({ ...defaults, ...options })) {
    if (options[key] !== defaults[key]) draft.settings[key] = options[key];
  }
  if (options.lives) draft.settings.kind = "elimination";
  if (options.flat || options.speed) Object.assign(draft.settings, { flat: Boolean(options.flat), speed: Boolean(options.speed) });

  const logo = file.pictures.find((picture) => isNamed(options.logo, picture));
  if (logo) draft.settings.logo = (await uploadPicture(game, logo)).address;
  const isNeeded = (picture) => questions.some((question) => isNamed(question.picture, picture));
  return attachPictures(file.pictures.filter((picture) => isNeeded(picture) || (!file.draw && picture !== logo)));
}

const baseName = (path) => path.split(/[\\/]/).pop().normalize().toLowerCase();
const isNamed = (path, file) => Boolean(path) && baseName(path) === baseName(file.name);

function drawDoubt({ question, cell, candidates }) {
  write("doubtQuestion", question);
  write("doubtHint", t("readingHint", { cell }));
  $("readings").replaceChildren(...candidates.map(({ reading, answer, misfits }) => {
    const button = Object.assign(element("button", ""), { value: reading });
    const rule = dotted(t(`reading_${reading.replace("-", "")}`), misfits && t("misfits", { n: misfits }));
    button.append(element("strong", answer || "—"), element("span", rule));
    button.onclick = () => perform(() => readFile({ ...source, answers: reading }));
    return button;
  }));
}

$("bank").onsubmit = (event) => {
  event.preventDefault();
  perform(() => readFile({ ...source, draw: $("drawCount").valueAsNumber }));
};

// Gives each picture to the questions that name its file. Returns what the host must know.
async function attachPictures(files) {
  const notes = [];
  for (const file of files) {
    const waiting = (draft?.questions || []).filter((q) => lacksPicture(q) && isNamed(q.picture, file));
    try {
      // A browser does not tell a file's folder, so a/1.png and b/1.png would get the same picture.
      if (new Set(waiting.map((q) => q.picture)).size !== 1) throw new Error(t("unusedPicture", { name: file.name }));
      const { address, warning } = await uploadPicture(game, file);
      for (const question of waiting) question.picture = address;
      if (warning) draft.warnings.push(warning);
    } catch (error) {
      notes.push(error.message);
    }
  }
  return notes.join("\n");
}

function drawColumns(rows) {
  $("columns").replaceChildren(...rows[0].map((heading, column) => {
    const select = element("select", "");
    select.append(...COLUMN_MEANINGS.map((meaning) => new Option(t(`column_${meaning || "none"}`), meaning)));
    const label = element("label", "");
    label.append(element("strong", heading), element("small", dotted(...rows.slice(1).map((row) => row[column]))), select);
    return label;
  }));
}

$("readColumns").onclick = () => perform(() => {
  const columns = [...$("columns").querySelectorAll("select")].map((select) => select.value);
  return readFile({ ...source, columns, hasHeadings: $("hasHeadings").checked });
});

// ---- opening the draft ----

function drawSettings({ title = "", kind = "elimination", prize = 0, shuffle = false, shuffle_choices = false, flat = false }) {
  $("showTitle").value = title;
  $("showKind").value = kind;
  $("showPrize").value = prize;
  $("showShuffle").checked = shuffle;
  $("showShuffleChoices").checked = shuffle_choices;
  $("showFlat").checked = flat;
}

$("settings").oninput = () => {
  Object.assign(draft.settings, {
    title: $("showTitle").value, kind: $("showKind").value, prize: $("showPrize").valueAsNumber || 0, shuffle: $("showShuffle").checked,
    shuffle_choices: $("showShuffleChoices").checked, flat: $("showFlat").checked,
  });
  if (draft.settings.flat) draft.settings.speed = false;
  saveDraft();
};

$("settings").onsubmit = (event) => {
  event.preventDefault();
  perform(async () => {
    if (!(await saveOldShow())) return;

    const warnings = shortenWarnings(listWarnings());
    const questions = draft.questions.map((question) => (lacksPicture(question) ? { ...question, picture: "" } : question));
    await game.call(topic, "open", { ...finishDraft().settings, questions });
    draft = null;
    openChoice = "";
    await game.call(topic, "prepare", { warnings, seconds: live.seconds });
    await sleep(DOUBLE_TAP_MS); // a second tap would land on the desk, and could start the show
    $("editor").close();
  });
};

// Returns the draft without the options of the other kind of show, which the server would reject.
function finishDraft() {
  const cleared = draft.settings.kind === "points" ? { lives: 0 } : { places: 0, speed: false };
  return { ...draft, settings: { ...draft.settings, ...cleared } };
}

// Downloads what the next show replaces. Returns false if the host keeps the old show.
async function saveOldShow() {
  await reloadQuestions();
  if (!live.of) return true;
  if (status.stage.phase === "lobby" && !confirm(t("confirmReplace"))) return false;
  if (JSON.stringify(live.questions) !== JSON.stringify(draft.questions)) await downloadQuiz(live);
  if (status.stage.phase !== "over" || !status.export) return true;
  const { isIncomplete } = await downloadResults(game);
  return !isIncomplete || confirm(`${t("exportIncomplete")} ${t("confirmIncomplete")}`);
}

function shortenWarnings(warnings) {
  const kept = warnings.slice(0, MAX_WARNINGS);
  if (warnings.length > MAX_WARNINGS) kept[MAX_WARNINGS - 1] = `… +${warnings.length - MAX_WARNINGS + 1}`;
  return kept.map((text) => text.slice(0, new TextEncoder().encodeInto(text, new Uint8Array(MAX_WARNING_BYTES)).read));
}

// ---- the form for one question ----

function openForm(index) {
  const question = shownList().questions[index] || { text: "", choices: ["", "", "", ""], seconds: live.seconds || DEFAULT_SECONDS };
  edited = { index, version: shownList().version, picture: question.picture || "" };
  $("questionText").value = question.text;
  $("questionSeconds").value = question.seconds;
  $("questionExplanation").value = question.explanation || "";
  $("questionAlt").value = question.alt || "";
  $("questionPoll").checked = Boolean(question.poll);
  $("questionChoices").replaceChildren();
  question.choices.forEach((text, i) => addChoice(text, rightChoicesOf(question).includes(i)));
  drawFormPicture();
  write("questionNote");
  $("questionDialog").showModal();
}

function addChoice(value, checked) {
  const letter = letters[$("questionChoices").children.length];
  const line = element("div", "");
  line.append(
    Object.assign(element("input", ""), { type: "checkbox", checked, ariaLabel: t("choiceIsRight", { letter }) }),
    Object.assign(element("textarea", ""), { value, rows: 1, placeholder: letter, ariaLabel: letter })
  );
  $("questionChoices").append(line);
  $("addChoice").hidden = letter === letters.at(-1);
}

function drawFormPicture() {
  $("pictureDetails").hidden = !edited.picture;
  $("questionPreview").hidden = !edited.picture || lacksPicture(edited);
  if (!$("questionPreview").hidden) $("questionPreview").src = edited.picture;
}

function readForm() {
  const lines = [...$("questionChoices").children].filter((line) => line.lastChild.value.trim());
  const right = lines.flatMap((line, i) => (line.firstChild.checked ? i : []));
  const poll = $("questionPoll").checked;
  if (lines.length < 2) throw new Error(t("needsChoices"));
  if (!poll && !right.length) throw new Error(t("needsRightChoice"));

  return {
    text: $("questionText").value,
    choices: lines.map((line) => line.lastChild.value),
    seconds: $("questionSeconds").valueAsNumber,
    explanation: $("questionExplanation").value,
    picture: edited.picture,
    alt: edited.picture && $("questionAlt").value,
    ...(poll ? { poll } : { answers: right }),
  };
}

$("addChoice").onclick = () => addChoice("", false);
$("cancelQuestion").onclick = () => $("questionDialog").close();
$("dropPicture").onclick = () => {
  edited.picture = "";
  drawFormPicture();
};

$("questionPicture").onchange = () => {
  const [file] = $("questionPicture").files;
  $("questionPicture").value = "";
  if (!file) return;
  perform(async () => {
    const { address, warning } = await uploadPicture(game, file);
    edited.picture = address;
    drawFormPicture();
    return warning;
  }, "questionNote");
};

$("questionForm").onsubmit = (event) => {
  event.preventDefault();
  perform(async () => {
    await saveQuestion(edited, readForm());
    $("questionDialog").close();
  }, "questionNote");
};
