"""The viewer: an interactive page that shows the stories of runs.

The viewer (``static/viewer.js``) consists of ES modules, which need no build step and read only
stories. The sandbox's page (``static/app/``) holds the scenario, and keeps drafts and progress in
``static/app/store.js``. ``api.py`` answers it over HTTP (``server.py``), or in a web worker with
Pyodide. A simulation cannot be copied, so going back means running again. To hide that, one waits
at the cursor while a menu is open, and the story up to a click is shown first.
"""
