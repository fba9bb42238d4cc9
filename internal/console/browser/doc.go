// Package browser tests the web console in Chromium; run "make browser". It is a module of its
// own so that chromedp stays out of the module graph of the SDK's users.
package browser
