// Pages are complete HTML. This adds local times, refreshing, shortcuts, charts and the live tail.
import { drawCharts, redrawCharts } from "./charts.js";

const refreshMillis = () => (document.querySelector("[data-checking]") ? 1000 : 5000);
const tailRows = 200;

const one = (selector, root = document) => root.querySelector(selector);
const all = (selector, root = document) => [...root.querySelectorAll(selector)];

function localizeTimes(root) {
  for (const el of all("time", root)) {
    const t = new Date(el.dateTime);
    const local = new Date(t - t.getTimezoneOffset() * 60000);
    el.textContent = local.toISOString().slice(0, 23).replace("T", " ");
    el.title = el.dateTime;
  }
}

// load fetches a page and replaces the parts that are marked data-live.
let loading;
async function load(url) {
  loading?.abort();
  const { signal } = (loading = new AbortController());
  try {
    const response = await fetch(url, { signal });
    if (response.redirected) return location.assign(response.url); // the session has ended
    if (!response.ok) throw new Error(response.statusText);
    const page = new DOMParser().parseFromString(await response.text(), "text/html");
    localizeTimes(page);
    for (const el of all("[data-live]")) replace(el, page.getElementById(el.id));
    drawCharts(page);
    one("#stale").hidden = true;
  } catch {
    if (!signal.aborted) one("#stale").hidden = false;
  }
}

// replace keeps the focus, the scroll position and a selection.
function replace(old, fresh) {
  const selection = getSelection();
  if (!fresh || old.isEqualNode(fresh) || (!selection.isCollapsed && old.contains(selection.anchorNode))) return;
  const focused = one("a:focus", old)?.href;
  const scrolled = all(".scroll", old).map((el) => el.scrollLeft);
  old.replaceWith(fresh);
  all(".scroll", fresh).forEach((el, i) => (el.scrollLeft = scrolled[i] ?? 0));
  all("a", fresh).find((a) => a.href === focused)?.focus({ preventScroll: true });
}

async function refresh() {
  if (!document.hidden) await load(location.href);
  setTimeout(refresh, refreshMillis());
}

function filterWhileTyping(form) {
  let timer;
  form.addEventListener("input", () => {
    clearTimeout(timer);
    timer = setTimeout(() => {
      history.replaceState(null, "", "?" + new URLSearchParams(new FormData(form)));
      load(location.href);
    }, 150);
  });
}

function tail(rows) {
  const button = one("#tail-toggle");
  let source;
  const show = (text, tone) => {
    Object.assign(one("#tail-state"), { textContent: text, className: `badge dot ${tone}` });
    button.textContent = source ? "Stop" : "Start";
  };
  const stop = (why) => {
    source?.close();
    source = null;
    show(why, "warn");
  };
  const start = () => {
    rows.replaceChildren(); // the stream begins with the newest messages
    source = new EventSource(rows.dataset.tail);
    show("Connecting", "");
    source.onerror = () => stop("The connection was lost");
    source.addEventListener("live", () => show("Live", "good"));
    source.addEventListener("problem", (e) => show(JSON.parse(e.data), "bad"));
    source.addEventListener("end", (e) => stop(JSON.parse(e.data)));
    source.addEventListener("row", (e) => {
      show("Live", "good");
      rows.insertAdjacentHTML("afterbegin", JSON.parse(e.data)); // escaped by the server's template
      localizeTimes(rows.firstElementChild);
      rows.children[tailRows]?.remove();
    });
  };
  button.addEventListener("click", () => (source ? stop("Stopped") : start()));
  addEventListener("pagehide", () => stop("Stopped"));
  start();
}

const systemIsDark = matchMedia("(prefers-color-scheme: dark)");
function toggleTheme() {
  const root = document.documentElement.dataset;
  const dark = root.theme ? root.theme === "dark" : systemIsDark.matches;
  root.theme = dark ? "light" : "dark";
  localStorage.setItem("theme", root.theme);
  redrawCharts();
}

function moveInTable(step) {
  const links = all("tbody tr").map((row) => one("a", row)).filter(Boolean);
  links[links.indexOf(document.activeElement) + step]?.focus();
}

const shortcuts = {
  "/": () => one("input[type=search]")?.focus(),
  "?": () => one("#shortcuts").showModal(),
  d: toggleTheme,
  j: () => moveInTable(1),
  k: () => moveInTable(-1),
};

let afterG = false;
document.addEventListener("keydown", (e) => {
  if (e.ctrlKey || e.metaKey || e.altKey) return;
  if (e.target.matches("input, textarea, select")) {
    if (e.key !== "Escape") return;
    e.preventDefault(); // which would clear a filter
    return e.target.blur();
  }
  const link = afterG && all("nav a").find((a) => a.dataset.key === e.key);
  afterG = !afterG && e.key === "g";
  if (link) return link.click();
  if (!shortcuts[e.key]) return;
  e.preventDefault();
  shortcuts[e.key]();
});

document.addEventListener("click", ({ target }) => {
  shortcuts[target.closest("[data-shortcut]")?.dataset.shortcut]?.();
  // A click anywhere in a row follows its first link.
  if (!target.closest("a, button, .pick") && getSelection().isCollapsed) target.closest("tr")?.querySelector("a")?.click();
});

document.addEventListener("submit", (e) => {
  const { time, zone } = e.target.elements;
  if (time?.value) zone.value = -new Date(time.value).getTimezoneOffset();
  const question = e.submitter?.dataset.confirm;
  if (question && !confirm(question)) e.preventDefault();
});

systemIsDark.addEventListener("change", redrawCharts);
if (one("#login")) sessionStorage.clear(); // the charts of the previous user
localizeTimes(document);
drawCharts(document);
all("form[data-filter]").forEach(filterWhileTyping);
all("[data-tail]").forEach(tail);
if (one("[data-live]:not(#problems)")) setTimeout(refresh, refreshMillis());
